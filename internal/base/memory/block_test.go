package memory

import (
	"bytes"
	"testing"
)

func TestBlockClasses(t *testing.T) {
	previous := 0
	for n := 1 << minBlockBits; n <= 1<<maxBlockBits; n += 1<<10 - 1 {
		class, capacity := blockClass(n)
		if capacity < n || capacity > n+n/4 || class < previous || class >= len(blockPools) {
			t.Fatalf("%d bytes: class %d after %d, capacity %d", n, class, previous, capacity)
		}
		// Free relies on this to return a block to the pool that promises its capacity.
		if again, same := blockClass(capacity); again != class || same != capacity {
			t.Fatalf("capacity %d of class %d maps to class %d", capacity, class, again)
		}
		previous = class
	}
}

func TestBlocksHaveTheRequestedLength(t *testing.T) {
	for range 2 { // the second pass reuses the blocks of the first
		for _, n := range []int{0, 1, 20_000, 16 << 10, 1 << 20, 1<<20 + 1, 600_000, 1<<maxBlockBits + 1} {
			b := NewBlock(n)
			if limit := max(n, 1<<minBlockBits) * 5 / 2; len(b.Bytes) != n || cap(b.Bytes) > limit {
				t.Errorf("got length %d and capacity %d for %d bytes", len(b.Bytes), cap(b.Bytes), n)
			}
			b.Free()
		}
	}
}

func TestGrowKeepsTheBody(t *testing.T) {
	for _, declared := range []int64{-1, 100, 3 << 20} {
		b := NewBody(declared)
		var want []byte
		for i, n := range []int{10, smallBody, smallBody + 1, 1 << 20, 3 << 20} {
			if b.Grow(n); cap(b.Bytes) < n || !bytes.Equal(b.Bytes, want) {
				t.Fatalf("declared %d, grown to %d: capacity %d, %d bytes", declared, n, cap(b.Bytes), len(b.Bytes))
			}
			more := bytes.Repeat([]byte{byte(i)}, n-len(want))
			b.Bytes, want = append(b.Bytes, more...), append(want, more...)
		}
		b.Release()
	}
}
