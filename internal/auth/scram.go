package auth

import (
	"crypto"
	"crypto/hmac"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base32"

	"github.com/skeinmq/skein/internal/core"
)

// SCRAMKey implements core.SCRAMKeys.
func (a *authenticator) SCRAMKey(name string, hash crypto.Hash) (core.SCRAMKey, error) {
	u, err := a.lookUp(name)
	v := u.verifier(hash)
	return core.SCRAMKey{Salt: v.Salt, Iterations: v.Iterations, ServerKey: v.ServerKey}, err
}

// localDecoySeed stands in for document.DecoySeed until that is stored.
var localDecoySeed = []byte(rand.Text())

// decoy matches no password, but has a salt like a real user's and takes as long to check.
func decoy(seed []byte, name string, hash crypto.Hash) verifier {
	if seed == nil {
		seed = localDecoySeed
	}
	salt := base32.StdEncoding.AppendEncode(nil, sign(hash, seed, []byte(name)))
	return verifier{Salt: salt[:len(localDecoySeed)], Iterations: scramIterations} // as long as rand.Text
}

func (u *user) verifier(hash crypto.Hash) *verifier {
	if hash == crypto.SHA512 {
		return &u.SHA512
	}
	return &u.SHA256
}

// clientKey recovers the secret that a proof conceals (RFC 5802, section 3).
func (u *user) clientKey(p *core.SCRAMProof) []byte {
	key := sign(p.Hash, u.verifier(p.Hash).StoredKey, p.Message)
	subtle.XORBytes(key, key, p.Proof)
	return key
}

func (u *user) hasProof(p *core.SCRAMProof) bool {
	return hmac.Equal(storedKey(p.Hash, u.clientKey(p)), u.verifier(p.Hash).StoredKey)
}

func storedKey(hash crypto.Hash, clientKey []byte) []byte {
	h := hash.New()
	h.Write(clientKey)
	return h.Sum(nil)
}

func sign(hash crypto.Hash, key, message []byte) []byte {
	mac := hmac.New(hash.New, key)
	mac.Write(message)
	return mac.Sum(nil)
}
