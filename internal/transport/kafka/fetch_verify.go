package kafka

import (
	"cmp"
	"hash/maphash"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/core"
)

// verifiesChecksums reports whether the client verifies batches by default, and fetches again after a
// mismatch. librdkafka and KafkaJS do not verify. Java and kafka-python do, but keep the damaged
// response: Java throws until the application seeks, and kafka-python spins in poll.
func verifiesChecksums(c *call) bool {
	name := cmp.Or(c.software, c.clientID) // see lackedCodecs
	return name == "kgo" || name == "sarama"
}

// fetchPositions remembers where the latest backlog response ended, for each connection and partition.
// A client that asks for that offset has accepted the response. Any other fetch may be the retry after
// a checksum mismatch, so the broker verifies it, finds the damage and reads from another replica.
//
// It is a hash table without keys. A collision only causes a verification.
type fetchPositions [1 << 14]atomic.Uint64

var positionSeed = maphash.MakeSeed()

func (f *fetchPositions) slot(s *session, p *core.PartitionFetch) (_ *atomic.Uint64, hash uint64) {
	type key struct {
		*session
		topic     string
		partition int32
	}
	hash = maphash.Comparable(positionSeed, key{s, p.Topic, int32(p.Partition)})
	return &f[hash%uint64(len(f))], hash
}

// remember notes that the client is about to receive the records of p.
func (f *fetchPositions) remember(s *session, p *core.PartitionFetch) {
	slot, hash := f.slot(s, p)
	slot.Store(hash + uint64(p.Next))
}

// continues reports whether p starts where the previous records of its partition ended.
func (f *fetchPositions) continues(s *session, p *core.PartitionFetch) bool {
	slot, hash := f.slot(s, p)
	return slot.Load() == hash+uint64(p.Offset)
}
