package dedup

import (
	"encoding/binary"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// A full partition evicts the keys of its largest owners. A client that makes up a key for every
// request fills a partition within seconds, although it needs each key only while it retries. A key
// that stands for an order or an invoice must last for the whole window. Each shape of random key
// therefore counts as an owner of its own, beside the principal's other keys.
//
// The shapes are not one owner, because an application may also choose a UUID or a hash as its key. It
// then competes only with keys of that shape. The owner is stored with the key, so a new leader
// evicts the same ones.

// OwnerOf returns the Mark.Owner of a principal's shared keys and chosen keys. It is 0 only for "".
func OwnerOf(principal string) uint32 {
	if principal == "" {
		return 0
	}
	d := DigestKey(principal)
	return binary.BigEndian.Uint32(d[:]) | 1
}

// OwnerOfKey returns the Mark.Owner of an ordinary key.
func OwnerOfKey(principal, key string) uint32 {
	if shape := randomShape(key); shape != "" {
		return OwnerOf(principal + "\x00" + shape)
	}
	return OwnerOf(principal)
}

// randomShape names the shape of a key that looks generated, or returns "".
func randomShape(key string) string {
	consistsOf := func(alphabet string) bool { return strings.Trim(key, alphabet) == "" }
	switch {
	case strings.HasPrefix(key, core.GeneratedKeyPrefix):
		return "generated"
	case len(key) == 26 && consistsOf("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"): // crypto/rand.Text
		return "base32"
	case len(key) == 32 && consistsOf("0123456789abcdef"):
		return "hex"
	case len(key) == 36 && consistsOf("0123456789abcdef-"):
		return "uuid"
	}
	return ""
}
