package auth

import (
	"crypto"
	"crypto/hmac"
	"crypto/rand"
	"errors"

	"github.com/skeinmq/skein/internal/core"
	"github.com/xdg-go/scram"
)

const (
	scramIterations = 8192
	// Kafka's range. The maximum bounds the time that a plain password takes to check.
	minIterations, maxIterations = 4096, 16384
	maxSaltBytes                 = 1024
)

// verifier is a SCRAM credential (RFC 5802). As in Kafka, passwords skip SASLprep.
type verifier struct {
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	StoredKey  []byte `json:"storedKey"`
	ServerKey  []byte `json:"serverKey"`
}

func newUser(password string) (user, error) {
	if err := CheckPassword(password); err != nil {
		return user{}, err
	}
	v256, err256 := derive(scram.SHA256, password, []byte(rand.Text()), scramIterations)
	v512, err512 := derive(scram.SHA512, password, []byte(rand.Text()), scramIterations)
	return user{SHA256: v256, SHA512: v512}, errors.Join(err256, err512)
}

func derive(hash scram.HashGeneratorFcn, password string, salt []byte, iterations int) (verifier, error) {
	client, err := hash.NewClientUnprepped("", password, "")
	if err != nil {
		return verifier{}, err
	}
	c, err := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(salt), Iters: iterations})
	return verifier{Salt: salt, Iterations: iterations, StoredKey: c.StoredKey, ServerKey: c.ServerKey}, err
}

// verifierOf keeps only the derived keys, because the salted password would suffice to log in.
func verifierOf(c core.SCRAMCredential) (verifier, error) {
	switch {
	case c.Hash != crypto.SHA256 && c.Hash != crypto.SHA512:
		return verifier{}, invalid("mechanism: must be SCRAM-SHA-256 or SCRAM-SHA-512")
	case c.Iterations < minIterations || c.Iterations > maxIterations:
		return verifier{}, invalid("iterations: must be %d to %d", minIterations, maxIterations)
	case len(c.Salt) == 0 || len(c.Salt) > maxSaltBytes:
		return verifier{}, invalid("salt: must be 1 to %d bytes", maxSaltBytes)
	case len(c.SaltedPassword) != c.Hash.Size():
		return verifier{}, invalid("salted password: must be %d bytes for %s", c.Hash.Size(), c.Hash)
	}
	return verifier{
		Salt: c.Salt, Iterations: c.Iterations,
		StoredKey: storedKey(c.Hash, sign(c.Hash, c.SaltedPassword, []byte("Client Key"))),
		ServerKey: sign(c.Hash, c.SaltedPassword, []byte("Server Key")),
	}, nil
}

// passwordVerifier returns the verifier that checks plain passwords.
func (u *user) passwordVerifier() (*verifier, scram.HashGeneratorFcn) {
	if u.Latest == crypto.SHA512.String() {
		return &u.SHA512, scram.SHA512
	}
	return &u.SHA256, scram.SHA256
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
	if CheckPassword(password) != nil {
		return false // HMAC would ignore trailing NUL bytes
	}
	want, hash := u.passwordVerifier()
	got, err := derive(hash, password, want.Salt, want.Iterations)
	return err == nil && hmac.Equal(got.StoredKey, want.StoredKey)
}
