package fetch

import (
	"math/bits"
	"sync"
)

// Pooled blocks are powers of two from 16 KiB to 2 MiB.
const (
	minBlockBits = 14
	maxBlockBits = 21
)

var blockPools [maxBlockBits + 1]sync.Pool

// A block is a buffer that is charged to the reservation of a batchBuffers.
type block struct{ bytes []byte }

// blockSize returns the capacity of a block for n bytes.
func blockSize(n int) int {
	if n > 1<<maxBlockBits {
		return n
	}
	return 1 << max(minBlockBits, bits.Len(uint(max(n, 1)-1)))
}

// blockPool returns the pool for blocks of a capacity, or nil.
func blockPool(size int) *sync.Pool {
	if size > 1<<maxBlockBits || size != blockSize(size) {
		return nil
	}
	return &blockPools[bits.TrailingZeros(uint(size))]
}

// batchBuffers owns the memory of a Batches response.
type batchBuffers struct {
	mem  *Reservation
	size int      // capacity of all blocks that were taken and not freed, plus pinned bytes
	kept []*block // blocks that the response refers to
	tail *block   // the one of kept that receives copies
}

// reserve reports whether n more bytes may be allocated.
func (b *batchBuffers) reserve(n int, large bool) bool { return b.mem.Grow(b.size+n, large) }

// take returns an empty block for n bytes, which the caller has reserved and must keep or free.
func (b *batchBuffers) take(n int) *block {
	n = blockSize(n)
	b.size += n
	if pool := blockPool(n); pool != nil {
		if k, ok := pool.Get().(*block); ok {
			return k
		}
	}
	return &block{make([]byte, 0, n)}
}

// update stores the slice that resulted from writing to k, which may have been reallocated.
func (b *batchBuffers) update(k *block, bytes []byte) {
	b.size += cap(bytes) - cap(k.bytes)
	k.bytes = bytes
}

func (b *batchBuffers) keep(k *block) { b.kept = append(b.kept, k) }

func (b *batchBuffers) free(k *block) {
	b.size -= cap(k.bytes)
	if pool := blockPool(cap(k.bytes)); pool != nil {
		k.bytes = k.bytes[:0]
		pool.Put(k)
	}
}

// appendCopy appends a copy of batch to runs, extending the last run if the copy follows it in
// memory. It reports false if memory is lacking.
func (b *batchBuffers) appendCopy(runs [][]byte, batch []byte) ([][]byte, bool) {
	if b.tail == nil || cap(b.tail.bytes)-len(b.tail.bytes) < len(batch) {
		if !b.reserve(blockSize(len(batch)), len(batch) > SmallResponse) {
			return runs, false
		}
		b.tail = b.take(len(batch))
		b.keep(b.tail)
	}
	from := len(b.tail.bytes)
	b.tail.bytes = append(b.tail.bytes, batch...)
	if n := len(runs); n > 0 && from > 0 {
		if last := runs[n-1]; &last[len(last)-1] == &b.tail.bytes[from-1] {
			runs, from = runs[:n-1], from-len(last)
		}
	}
	return append(runs, b.tail.bytes[from:]), true
}

func (b *batchBuffers) release() {
	for _, k := range b.kept {
		b.free(k)
	}
	b.mem.Release()
	*b = batchBuffers{}
}
