package memory

import (
	"sync"
	"sync/atomic"
)

const (
	maxPooled = 256 << 10 // larger batch buffers are left to the garbage collector
	smallBody = 16 << 10  // larger bodies use a Block
	// maxPresized limits the block that a body asks for on its declared length alone. A pooled
	// block may be twice as large.
	maxPresized = 512 << 10
)

var (
	buffers = sync.Pool{New: func() any { return new(Buffer) }}
	bodies  = sync.Pool{New: func() any { return &Buffer{body: true} }}
)

// Buffer holds a record batch or a request body. Every reader holds a reference, and the last
// Release recycles it.
type Buffer struct {
	Bytes  []byte
	refs   atomic.Int32
	body   bool    // from NewBody
	block  *Block  // the storage of a large body
	parent *Buffer // the buffer that Bytes is a slice of, or nil
}

// NewBuffer returns a buffer with one reference. Its Bytes may hold stale data.
func NewBuffer() *Buffer {
	b := buffers.Get().(*Buffer)
	b.refs.Store(1)
	return b
}

// NewBody returns an empty buffer with one reference, for a body that declares the given length.
// It allocates no storage; call Grow before writing.
func NewBody(length int64) *Buffer {
	b := bodies.Get().(*Buffer)
	b.refs.Store(1)
	if length > smallBody {
		if b.block = pooledBlock(int(min(length, maxPresized))); b.block != nil {
			b.Bytes = b.block.Bytes[:0]
		}
	}
	return b
}

// Grow gives an unshared body a capacity of at least n bytes, and keeps its content. It invalidates
// earlier slices of Bytes.
func (b *Buffer) Grow(n int) {
	switch {
	case n <= cap(b.Bytes):
	case n <= smallBody:
		b.Bytes = append(make([]byte, 0, n+n/8), b.Bytes...) // the next body is likely to be similar
	default:
		old := b.block
		b.block = NewBlock(n)
		b.Bytes = append(b.block.Bytes[:0], b.Bytes...)
		if old != nil {
			old.Free()
		}
	}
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

// recycleBody returns an unreferenced body and its storage to their pools.
func recycleBody(b *Buffer) {
	b.Bytes = b.Bytes[:0]
	if b.block != nil {
		b.block.Free()
		b.block, b.Bytes = nil, nil
	}
	bodies.Put(b)
}
