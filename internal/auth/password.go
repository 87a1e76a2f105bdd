package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/xdg-go/scram"
)

// scramIterations is within the range that Kafka allows, 4096 to 16384.
const scramIterations = 8192

// verifier is a SCRAM credential (RFC 5802). As in Kafka, passwords skip SASLprep.
type verifier struct {
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	StoredKey  []byte `json:"storedKey"`
	ServerKey  []byte `json:"serverKey"`
}

func newUser(password string) (user, error) {
	if err := checkText("password", password, 1, maxPasswordBytes); err != nil {
		return user{}, err
	}
	v256, err256 := derive(scram.SHA256, password, []byte(rand.Text()), scramIterations)
	v512, err512 := derive(scram.SHA512, password, []byte(rand.Text()), scramIterations)
	return user{SHA256: v256, SHA512: v512, Updated: time.Now().UTC().Truncate(time.Second)}, errors.Join(err256, err512)
}

func derive(hash scram.HashGeneratorFcn, password string, salt []byte, iterations int) (verifier, error) {
	client, err := hash.NewClientUnprepped("", password, "")
	if err != nil {
		return verifier{}, err
	}
	c, err := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(salt), Iters: iterations})
	return verifier{Salt: salt, Iterations: iterations, StoredKey: c.StoredKey, ServerKey: c.ServerKey}, err
}

// accepts verifies a password or a SCRAM proof.
func (u *user) accepts(cr *core.Credentials) bool {
	if cr.SCRAM != nil {
		return u.hasProof(cr.SCRAM)
	}
	return u.hasPassword(cr.Password)
}

// hasPassword runs the key derivation, which takes milliseconds.
func (u *user) hasPassword(password string) bool {
	if checkText("password", password, 1, maxPasswordBytes) != nil {
		return false // HMAC would ignore trailing NUL bytes
	}
	v, err := derive(scram.SHA256, password, u.SHA256.Salt, u.SHA256.Iterations)
	return err == nil && hmac.Equal(v.StoredKey, u.SHA256.StoredKey)
}
