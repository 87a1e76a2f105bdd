package memory

import (
	"sync"
	"sync/atomic"
)

// Size classes of the pools, so that small request bodies do not pin large buffers. Buffers above
// their pool's size are left to the garbage collector.
const (
	maxPooled = 256 << 10
	smallBody = 16 << 10
	largeBody = 1 << 20
)

var (
	buffers     = sync.Pool{New: func() any { return new(Buffer) }}
	smallBodies = sync.Pool{New: func() any { return &Buffer{body: true} }}
	largeBodies = sync.Pool{New: func() any { return &Buffer{body: true} }}
)

// Buffer holds a record batch or a request body. Every reader holds a reference, and the last
// Release recycles it.
type Buffer struct {
	Bytes  []byte
	refs   atomic.Int32
	body   bool    // belongs to a body pool
	parent *Buffer // the buffer that Bytes is a slice of, or nil
}

// NewBuffer returns a buffer with one reference. Its Bytes may hold stale data.
func NewBuffer() *Buffer {
	b := buffers.Get().(*Buffer)
	b.refs.Store(1)
	return b
}

// NewBody returns an empty buffer with one reference, from the pool for bodies of that length.
func NewBody(length int64) *Buffer {
	pool := &smallBodies
	if length > smallBody {
		pool = &largeBodies
	}
	b := pool.Get().(*Buffer)
	b.refs.Store(1)
	return b
}

// Retain adds a reference.
func (b *Buffer) Retain() { b.refs.Add(1) }

// Shared reports whether b has other references.
func (b *Buffer) Shared() bool { return b.refs.Load() > 1 }

// Release drops one reference.
func (b *Buffer) Release() {
	switch n := b.refs.Add(-1); {
	case n < 0:
		panic("memory: buffer released too many times")
	case n > 0:
	case b.parent != nil:
		b.parent.Release()
		b.parent, b.Bytes = nil, nil
	case b.body:
		recycleBody(b)
	case cap(b.Bytes) <= maxPooled:
		buffers.Put(b)
	}
}

// View returns part, a slice of b.Bytes, as a buffer with one reference, which retains b until it
// is released.
func (b *Buffer) View(part []byte) *Buffer {
	b.Retain()
	p := &Buffer{Bytes: part[:len(part):len(part)], parent: b}
	p.refs.Store(1)
	return p
}

// recycleBody returns an unreferenced body to the pool for its size.
func recycleBody(b *Buffer) {
	b.Bytes = b.Bytes[:0]
	switch n := cap(b.Bytes); {
	case n <= smallBody:
		smallBodies.Put(b)
	case n <= largeBody:
		largeBodies.Put(b)
	}
}
