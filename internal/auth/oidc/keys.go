package oidc

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// maxSeenKeys bounds keySet.seen.
const maxSeenKeys = 1000

// keySet is the immutable result of a fetch. The zero value has no keys.
type keySet struct {
	keys    []jose.JSONWebKey
	seen    []string // IDs of current and withdrawn keys, oldest first
	fetched time.Time
}

func (s *keySet) usable() bool { return time.Since(s.fetched) < maxKeyAge }

// verifies tries all keys, because key IDs are optional.
func (s *keySet) verifies(jws *jose.JSONWebSignature) bool {
	return slices.ContainsFunc(s.keys, func(k jose.JSONWebKey) bool {
		_, err := jws.Verify(k.Key)
		return err == nil
	})
}

// next returns the set that replaces s, and an error for the invalid entries. Such an entry keeps the
// key that s has under its ID. The set is nil if no entry is a valid signing key.
func (s *keySet) next(entries []json.RawMessage) (*keySet, error) {
	next := &keySet{seen: slices.Clone(s.seen), fetched: time.Now()}
	var kept []jose.JSONWebKey
	var errs []error
	for i, entry := range entries {
		key, err := parseKey(entry)
		switch {
		case err == nil:
			next.keys = append(next.keys, key)
			if key.KeyID != "" && !slices.Contains(next.seen, key.KeyID) {
				next.seen = append(next.seen, key.KeyID)
			}
		case err != errNotForSigning:
			errs = append(errs, fmt.Errorf("key %d (kid %.100q): %w", i, key.KeyID, err))
			if old := slices.IndexFunc(s.keys, func(k jose.JSONWebKey) bool { return k.KeyID == key.KeyID }); old >= 0 && key.KeyID != "" {
				kept = append(kept, s.keys[old])
			}
		}
	}
	if len(next.keys) == 0 {
		return nil, errors.Join(append(errs, errors.New("the key set has no valid RSA, EC or Ed25519 signing key"))...)
	}
	next.keys, next.seen = append(next.keys, kept...), next.seen[max(0, len(next.seen)-maxSeenKeys):]
	return next, errors.Join(errs...)
}

// errNotForSigning marks the entries that RFC 7517 says to skip.
var errNotForSigning = errors.New("not a signing key of a supported type")

var toBase64URL = strings.NewReplacer("+", "-", "/", "_", "=", "")

// parseKey reads only the members that define a public key. Issuers often misencode certificates and
// thumbprints, which verification does not need, or use padded base64. The key's ID is also set
// after an error.
func parseKey(entry json.RawMessage) (key jose.JSONWebKey, _ error) {
	var m struct{ Kty, Kid, Use, Crv, N, E, X, Y, D string }
	err := json.Unmarshal(entry, &m)
	key.KeyID = m.Kid
	switch {
	case err != nil:
		return key, err
	case m.Use == "enc", m.Kty != "RSA" && m.Kty != "EC" && m.Crv != "Ed25519":
		return key, errNotForSigning
	case m.D != "":
		return key, errors.New("the private key is published")
	}
	public := map[string]string{"kty": m.Kty, "kid": m.Kid, "crv": m.Crv}
	for name, value := range map[string]string{"n": m.N, "e": m.E, "x": m.X, "y": m.Y} {
		if value != "" {
			public[name] = toBase64URL.Replace(value)
		}
	}
	encoded, _ := json.Marshal(public) // strings always encode
	if err = key.UnmarshalJSON(encoded); err == nil && !key.Valid() {
		err = errors.New("the key is incomplete")
	}
	return key, err
}
