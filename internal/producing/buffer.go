package producing

import (
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/recordbatch"
)

// Buffers and builders belong to chunks in flight, not to logs: nothing is kept for a log that is idle. Large ones are
// left to the collector.
const keepBytes = 256 << 10

// buffer holds the bytes of a chunk or of a request. Whoever has been given it and may still read it holds a reference;
// the last to let go gives it back.
type buffer struct {
	b     []byte
	refs  atomic.Int32
	body  bool    // it is one of the pools of bodies
	whole *buffer // that b is a piece of, and on which this one holds a reference; nil: b is all
}

var (
	buffers  = sync.Pool{New: func() any { return new(buffer) }}
	builders = sync.Pool{New: func() any { return new(recordbatch.Builder) }}
)

// newBuffer is a buffer with one reference.
func newBuffer() *buffer {
	b := buffers.Get().(*buffer)
	b.refs.Store(1)
	return b
}

// shared tells whether somebody else may still read b.
func (b *buffer) shared() bool { return b.refs.Load() > 1 }

// drop lets one reference go.
func (b *buffer) drop() {
	switch n := b.refs.Add(-1); {
	case n < 0:
		panic("producing: buffer released too many times")
	case n > 0:
	case b.whole != nil:
		b.whole.drop()
		b.whole, b.b = nil, nil
	case b.body:
		keepBody(b)
	case cap(b.b) <= keepBytes:
		buffers.Put(b)
	}
}

// piece is b[from:to] as a buffer with one reference, which holds b until it is let go.
func (b *buffer) piece(from, to int) *buffer {
	b.refs.Add(1)
	p := &buffer{b: b.b[from:to:to], whole: b}
	p.refs.Store(1)
	return p
}

func newBuilder() *recordbatch.Builder { return builders.Get().(*recordbatch.Builder) }

func freeBuilder(b *recordbatch.Builder) {
	if b.Size() <= keepBytes {
		b.SetPayoff(nil)
		builders.Put(b)
	}
}

// lent are the buffers that the Replicator holds, by their first byte.
type lent struct {
	mu  sync.Mutex
	out map[*byte]*buffer // under mu
}

// lend adds a reference that Release takes back.
func (l *lent) lend(b *buffer) {
	b.refs.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.out == nil {
		l.out = map[*byte]*buffer{}
	}
	l.out[&b.b[0]] = b
}

// Release takes back a batch that Replicator.Append was given. Calls may overlap. It panics when the batch was not given
// out, or was taken back before: somebody may be writing into it.
func (c *Coalescer) Release(batch []byte) {
	l := &c.lent
	l.mu.Lock()
	b := l.out[&batch[0]]
	delete(l.out, &batch[0])
	l.mu.Unlock()
	if b == nil {
		panic("producing: batch released twice or never lent")
	}
	b.drop()
}
