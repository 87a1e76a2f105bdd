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

// buffer holds the bytes of a chunk or of a request. Whoever has been given it and may still read it holds a reference;
// the last to let go gives it back.
type Buffer struct {
	Bytes  []byte
	refs   atomic.Int32
	body   bool    // it is one of the pools of bodies
	parent *Buffer // that b is a piece of, and on which this one holds a reference; nil: b is all
}

// newBuffer is a buffer with one reference.
func NewBuffer() *Buffer {
	b := buffers.Get().(*Buffer)
	b.refs.Store(1)
	return b
}

// newBody is a buffer with one reference.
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

// shared tells whether somebody else may still read b.
func (b *Buffer) Shared() bool { return b.refs.Load() > 1 }

// drop lets one reference go.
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

// piece is b[from:to] as a buffer with one reference, which holds b until it is let go.
func (b *Buffer) Slice(from, to int) *Buffer {
	b.Retain()
	p := &Buffer{Bytes: b.Bytes[from:to:to], parent: b}
	p.refs.Store(1)
	return p
}

// recycleBody keeps a body that nobody reads any more.
func recycleBody(b *Buffer) {
	b.Bytes = b.Bytes[:0]
	switch n := cap(b.Bytes); {
	case n <= smallBody:
		smallBodies.Put(b)
	case n <= largeBody:
		largeBodies.Put(b)
	}
}
