package auth

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// An SQS key is an API token with a seed. Signature Version 4 needs the secret itself, so a hash of
// it would not do, and storing it would let anyone with a backup sign. It is derived instead:
//
//	secret access key = hex(HMAC-SHA-256(seed, access key ID))
//
// The accounts hold the seed and a hash of the access key ID, which each request carries. Neither a
// backup nor a client's log is therefore enough to sign. Both together are.
//
// An imported key has a secret that no seed yields. The accounts then also hold a mask, which is the XOR
// of that secret and the HMAC, and so reveals nothing without the access key ID either.
const sqsSeedBytes = 32

func (t apiToken) isSQSKey() bool { return len(t.SQSSeed) > 0 }

func (t apiToken) secretAccessKey(accessKeyID string) string {
	return hex.EncodeToString(t.masked(t.SQSMask, accessKeyID))
}

// masked turns a mask into its secret, and a secret into its mask. A missing mask counts as zeros.
func (t apiToken) masked(value []byte, accessKeyID string) []byte {
	result := sign(crypto.SHA256, t.SQSSeed, []byte(accessKeyID))
	subtle.XORBytes(result, result, value)
	return result
}

func newSQSKey(user, description string, ttl time.Duration) (apiToken, core.SQSKey) {
	t := apiToken{TokenInfo: newTokenInfo("", user, description, ttl), SQSSeed: make([]byte, sqsSeedBytes)}
	t.SQS = true
	rand.Read(t.SQSSeed)

	accessKeyID := core.AccessKeyPrefix + strings.ToUpper(t.ID) + rand.Text()[:26]
	hash := sha256.Sum256([]byte(accessKeyID))
	t.Hash = hash[:]
	return t, core.SQSKey{AccessKeyID: accessKeyID, SecretAccessKey: t.secretAccessKey(accessKeyID)}
}

// CreateSQSKey implements core.SecurityAdmin.
func (m manager) CreateSQSKey(ctx context.Context, c core.Caller, user, description string, ttl time.Duration) (core.TokenInfo, core.SQSKey, error) {
	created, key := newSQSKey(user, description, cmp.Or(ttl, defaultTokenTTL))
	err := cmp.Or(m.admit(c), checkTokenRequest(c, user, description, ttl))
	if err == nil {
		err = m.addToken(ctx, c, &created)
	}
	if err != nil {
		return core.TokenInfo{}, core.SQSKey{}, err
	}
	return created.TokenInfo, key, nil
}

// AccessKeyOwner implements core.Authenticator.
func (a *authenticator) AccessKeyOwner(accessKeyID string) (string, error) {
	// SDKs always sign, and keys cannot be created while authentication is off. The placeholder keys
	// of that time must keep working until it is required, as requests without credentials do.
	isPlaceholder := core.AccessKeyTokenID(accessKeyID) == "" && !strings.HasPrefix(accessKeyID, tokenPrefix)
	if !a.store.cfg.Enabled || (a.store.cfg.Optional && isPlaceholder) {
		return "", nil
	}
	s, err := a.store.current()
	if err != nil {
		return "", err
	}
	t, err := a.sqsKey(s, accessKeyID)
	if err != nil {
		return "", err
	}
	return userPrefix + t.User, nil
}

func (a *authenticator) sqsKey(s *snapshot, accessKeyID string) (apiToken, error) {
	t := s.Tokens[core.AccessKeyTokenID(accessKeyID)]
	if !t.isSQSKey() || !t.hasHashOf(accessKeyID) {
		return apiToken{}, core.ErrBadAccessKey
	}
	return t, a.checkExpiry(t, core.ErrBadAccessKey)
}

func (a *authenticator) signaturePrincipal(s *snapshot, signature *core.SignatureV4) (string, error) {
	t, err := a.sqsKey(s, signature.AccessKeyID)
	if err != nil {
		return "", err
	}
	if !signature.SignedWith(t.secretAccessKey(signature.AccessKeyID)) {
		return "", core.ErrBadSignature
	}
	a.uses.record(t.TokenInfo)
	return userPrefix + t.User, nil
}
