package memory

import (
	"math/bits"
	"sync"
)

// Blocks are pooled by capacity, in four classes for each power of two. A new block therefore
// wastes at most a quarter of its size. Requests vary in size, so a block of up to twice the class
// is reused before a new one is allocated.
const (
	minBlockBits       = 14
	maxBlockBits       = 24
	classesPerDoubling = 4
)

var blockPools [(maxBlockBits-minBlockBits)*classesPerDoubling + 1]sync.Pool

// A Block is a large byte buffer with one owner. Its capacity must not be changed.
type Block struct{ Bytes []byte }

// blockClass returns the smallest class that holds n bytes, and its capacity.
func blockClass(n int) (class, capacity int) {
	n = max(n, 1<<minBlockBits)
	exponent := bits.Len(uint(n)) - 1
	step := 1 << exponent / classesPerDoubling
	steps := (n + step - 1) / step
	return (exponent-minBlockBits-1)*classesPerDoubling + steps, steps * step
}

// NewBlock returns a block of length n, which may hold stale data.
func NewBlock(n int) *Block {
	if b := pooledBlock(n); b != nil {
		return b
	}
	class, capacity := blockClass(n)
	if class >= len(blockPools) {
		capacity = n
	}
	return &Block{make([]byte, n, capacity)}
}

// pooledBlock is like NewBlock, but returns nil instead of allocating.
func pooledBlock(n int) *Block {
	class, _ := blockClass(n)
	for i := class; i <= class+classesPerDoubling && i < len(blockPools); i++ {
		if b, ok := blockPools[i].Get().(*Block); ok {
			b.Bytes = b.Bytes[:n]
			return b
		}
	}
	return nil
}

// Free recycles b.
func (b *Block) Free() {
	if class, _ := blockClass(cap(b.Bytes)); class < len(blockPools) {
		blockPools[class].Put(b)
	}
}
