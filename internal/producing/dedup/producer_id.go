package dedup

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/skeinmq/skein/internal/core"
)

// The high bits of a producer ID keep the three kinds apart. All IDs are positive.
const (
	brokerIDBit = 1 << 62            // forwarded batches
	keyIDBit    = 1 << 61            // derived from an idempotency key; brokerIDBit is clear
	MaxClientID = core.MaxProducerID // clients use 1 to MaxClientID
)

// IsBrokerID reports whether id came from NewBrokerID.
func IsBrokerID(id int64) bool { return id&brokerIDBit != 0 }

// IsKeyID reports whether id came from KeyID.
func IsKeyID(id int64) bool { return id&(brokerIDBit|keyIDBit) == keyIDBit }

// NewBrokerID returns a random producer ID for forwarded batches.
func NewBrokerID() int64 { return brokerIDBit | rand.Int64N(brokerIDBit) }

// KeyID returns the producer ID that stands for an idempotency key.
func KeyID(key string) int64 {
	d := DigestKey(key)
	return keyIDBit | int64(binary.BigEndian.Uint64(d[:]))&MaxClientID
}
