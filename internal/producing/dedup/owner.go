package dedup

import (
	"encoding/binary"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// OwnerOf returns the Mark.Owner of a principal's shared keys and chosen keys. It is 0 only for "".
func OwnerOf(principal string) uint32 {
	if principal == "" {
		return 0
	}
	d := DigestKey(principal)
	return binary.BigEndian.Uint32(d[:]) | 1
}

// OwnerOfKey returns the Mark.Owner of an ordinary key. A principal's generated keys have an owner of
// their own. They can fill any budget, but are needed only while a call retries. A key that stands for
// an order or an invoice must last for the whole window.
func OwnerOfKey(principal, key string) uint32 {
	if strings.HasPrefix(key, core.GeneratedKeyPrefix) {
		return OwnerOf(principal + "\x00generated")
	}
	return OwnerOf(principal)
}
