package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"time"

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

// unknownUser matches no password, but takes as long to check as a real user.
var unknownUser = user{SHA256: verifier{Salt: []byte(rand.Text()), Iterations: scramIterations}}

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

// hasPassword runs the key derivation, which takes milliseconds.
func (u *user) hasPassword(password string) bool {
	if checkText("password", password, 1, maxPasswordBytes) != nil {
		return false // HMAC would ignore trailing NUL bytes
	}
	v, err := derive(scram.SHA256, password, u.SHA256.Salt, u.SHA256.Iterations)
	return err == nil && hmac.Equal(v.StoredKey, u.SHA256.StoredKey)
}
