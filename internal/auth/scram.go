package auth

import (
	"crypto"
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base32"

	"github.com/skeinmq/skein/internal/core"
)

// SCRAMKey implements core.SCRAMKeys.
func (a *authenticator) SCRAMKey(name string, hash crypto.Hash) (core.SCRAMKey, error) {
	u := a.superuser.user.Load()
	if name != superuserName {
		s, err := a.store.current()
		if err != nil {
			return core.SCRAMKey{}, err
		}
		u = new(s.Users[name])
	}
	v := u.verifier(hash)
	if v.StoredKey == nil { // an unknown user gets a salt that looks like a real one
		seed := unknownUser.SHA256.Salt
		v.Salt = base32.StdEncoding.AppendEncode(nil, sign(hash, seed, []byte(name)))[:len(seed)]
		v.Iterations = scramIterations
	}
	return core.SCRAMKey{Salt: v.Salt, Iterations: v.Iterations, ServerKey: v.ServerKey}, nil
}

func (u *user) verifier(hash crypto.Hash) verifier {
	if hash == crypto.SHA512 {
		return u.SHA512
	}
	return u.SHA256
}

// clientKey recovers the secret that a proof conceals (RFC 5802, section 3).
func (u *user) clientKey(p *core.SCRAMProof) []byte {
	key := sign(p.Hash, u.verifier(p.Hash).StoredKey, p.Message)
	subtle.XORBytes(key, key, p.Proof)
	return key
}

func (u *user) hasProof(p *core.SCRAMProof) bool {
	stored := p.Hash.New()
	stored.Write(u.clientKey(p))
	return hmac.Equal(stored.Sum(nil), u.verifier(p.Hash).StoredKey)
}

func sign(hash crypto.Hash, key, message []byte) []byte {
	mac := hmac.New(hash.New, key)
	mac.Write(message)
	return mac.Sum(nil)
}
