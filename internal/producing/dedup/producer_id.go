package dedup

import (
	"encoding/binary"
	"math/rand/v2"
)

// Producer ids tell who made them by their highest bits, so that none of one kind is one of another. All are above 0.
const (
	brokerIDBit = 1 << 62      // of brokers, for what they forward
	keyIDBit    = 1 << 61      // of an Idempotency-Key of stored batches; producerOfLane is not set
	MaxClientID = keyIDBit - 1 // of clients
)

// ofLane tells whether a broker made a producer id.
func IsBrokerID(id int64) bool { return id&brokerIDBit != 0 }

// ofKey tells whether a producer id stands for an Idempotency-Key.
func IsKeyID(id int64) bool { return id&(brokerIDBit|keyIDBit) == keyIDBit }

// NewBrokerID returns a random producer ID for forwarded batches.
func NewBrokerID() int64 { return brokerIDBit | rand.Int64N(brokerIDBit) }

// KeyID returns the producer ID that stands for an idempotency key.
func KeyID(key string) int64 {
	d := DigestKey(key)
	return keyIDBit | int64(binary.BigEndian.Uint64(d[:]))&MaxClientID
}
