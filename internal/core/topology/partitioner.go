package topology

import (
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"math"
	"math/bits"

	"github.com/skeinmq/skein/internal/core/token"
)

// Partitioner names the function that maps a record's key to a partition.
type Partitioner string

const (
	PartitionerRing    Partitioner = "ring"    // equal parts of the token ring, as in PolarStreams
	PartitionerMurmur2 Partitioner = "murmur2" // the default of Kafka's Java client
	PartitionerCRC32   Partitioner = "crc32"   // the default of librdkafka
	PartitionerFNV1a   Partitioner = "fnv1a"   // the default of sarama
)

// Partitioner returns the topic's partitioner.
func (t *Topic) Partitioner() Partitioner {
	if t.Config.Partitioner == nil {
		return PartitionerRing
	}
	return *t.Config.Partitioner
}

// PartitionOfKey returns the partition of a key. Each hash is reduced to a partition exactly as in
// the client that defines it; they differ in how they treat the sign bit.
func (t *Topic) PartitionOfKey(key []byte) Partition {
	switch t.Partitioner() {
	case PartitionerMurmur2:
		return Partition(murmur2(key) & math.MaxInt32 % uint32(t.Partitions))
	case PartitionerCRC32:
		return Partition(crc32.ChecksumIEEE(key) % uint32(t.Partitions))
	case PartitionerFNV1a:
		h := fnv.New32a()
		h.Write(key)
		p := Partition(h.Sum32()) % Partition(t.Partitions)
		return max(p, -p)
	}
	return t.PartitionOf(token.Of(key))
}

// PartitionOf returns the partition of a key's token under PartitionerRing.
func (t Topic) PartitionOf(tok token.Token) Partition {
	if wholeSlots(t.Partitions) {
		return Partition(token.Index(t.Partitions, tok))
	}
	p, _ := bits.Mul64(uint64(tok)+1<<63, uint64(t.Partitions))
	return Partition(p)
}

// wholeSlots reports whether token.Index divides the ring evenly enough into n parts. It gives all
// remaining slots to the last part, which adds at most 5% up to 32 parts but 2,400% at 1,000.
func wholeSlots(n int) bool { return n <= 32 || token.MaxSize%n == 0 }

// murmur2 is the 32-bit MurmurHash2 with Kafka's seed.
func murmur2(b []byte) uint32 {
	const seed, m = 0x9747b28c, 0x5bd1e995
	h := seed ^ uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b) * m
		h = h*m ^ (k^k>>24)*m
	}
	if len(b) > 0 {
		var tail [4]byte
		copy(tail[:], b)
		h = (h ^ binary.LittleEndian.Uint32(tail[:])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
