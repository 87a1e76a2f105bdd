package client

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// maxParts is the largest number of equal parts that the ring is divided into, and partWidth is the
// width of each (docs/internals/wire.md 6.2).
const (
	maxParts  = 12288
	partWidth = math.MaxUint64 / maxParts
)

// tokenOf is h1 of Murmur3 x64 128 with seed 0, with the bytes of the tail sign-extended, as all clients and the brokers
// compute it (docs/internals/wire.md 6.1).
func tokenOf(key []byte) int64 {
	const (
		c1 = 0x87c37b91114253d5
		c2 = 0x4cf5ad432745937f
	)
	var h1, h2 uint64
	tail := key
	for ; len(tail) >= 16; tail = tail[16:] {
		h1 ^= bits.RotateLeft64(binary.LittleEndian.Uint64(tail)*c1, 31) * c2
		h1 = (bits.RotateLeft64(h1, 27)+h2)*5 + 0x52dce729
		h2 ^= bits.RotateLeft64(binary.LittleEndian.Uint64(tail[8:])*c2, 33) * c1
		h2 = (bits.RotateLeft64(h2, 31)+h1)*5 + 0x38495ab5
	}
	var k1, k2 uint64
	for i, b := range tail {
		extended := uint64(int64(int8(b)))
		if i < 8 {
			k1 ^= extended << (8 * i)
		} else {
			k2 ^= extended << (8 * (i - 8))
		}
	}
	h1 ^= bits.RotateLeft64(k1*c1, 31) * c2 // no effect if the tail is empty
	h2 ^= bits.RotateLeft64(k2*c2, 33) * c1

	h1 ^= uint64(len(key))
	h2 ^= uint64(len(key))
	h1 += h2
	h2 += h1
	h1, h2 = avalanche(h1), avalanche(h2)
	return int64(h1 + h2)
}

func avalanche(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}
