package client

import (
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"math"
	"math/bits"
)

// partitioners implements the topic setting "partitioner", exactly as the brokers do.
var partitioners = map[string]func(key []byte, partitions int) int32{
	"ring":    partitionOf,
	"murmur2": func(key []byte, n int) int32 { return int32(murmur2(key) & math.MaxInt32 % uint32(n)) },
	"crc32":   func(key []byte, n int) int32 { return int32(crc32.ChecksumIEEE(key) % uint32(n)) },
	"fnv1a": func(key []byte, n int) int32 {
		h := fnv.New32a()
		h.Write(key)
		p := int32(h.Sum32()) % int32(n)
		return max(p, -p)
	},
}

// partitionOf returns the part of the ring that contains the key's token (docs/internals/wire.md 6.3).
func partitionOf(key []byte, partitions int) int32 {
	if partitions <= 1 {
		return 0
	}
	position := uint64(tokenOf(key)) + 1<<63
	if partitions > 32 && maxParts%partitions != 0 {
		p, _ := bits.Mul64(position, uint64(partitions))
		return int32(p)
	}
	return int32(min(position/(partWidth*uint64(maxParts/partitions)), uint64(partitions-1)))
}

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
