package dedup

import (
	"crypto/sha256"
	"encoding/binary"
)

// ScopeKey returns the idempotency key under which a principal's key is stored. Clients' keys
// contain no control characters, so an anonymous key never equals a scoped one.
func ScopeKey(principal, key string) string {
	if principal == "" {
		return key
	}
	return principal + "\x00" + key
}

// ScopeProducerID returns the client producer ID under which an authenticated principal's ID is
// stored. The computation must not change between releases.
func ScopeProducerID(principal string, id int64) int64 {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 512), uint64(id))
	sum := sha256.Sum256(append(b, principal...))
	return 1 + int64(binary.BigEndian.Uint64(sum[:])%MaxClientID)
}
