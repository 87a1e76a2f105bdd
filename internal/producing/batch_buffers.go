package producing

import (
	"sync"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// keepBytes is the largest builder that is pooled. Builders belong to batches in flight, so an idle
// log holds no memory.
const keepBytes = 256 << 10

var builders = sync.Pool{New: func() any { return new(recordbatch.Builder) }}

func newBuilder() *recordbatch.Builder { return builders.Get().(*recordbatch.Builder) }

func freeBuilder(b *recordbatch.Builder) {
	if b.Size() <= keepBytes {
		b.SetPayoff(nil)
		builders.Put(b)
	}
}

// copyOf returns a buffer with a copy of b.
func copyOf(b []byte) *memory.Buffer {
	buf := memory.NewBuffer()
	buf.Bytes = append(buf.Bytes[:0], b...)
	return buf
}

// releaseSealed drops one reference to the encoding of each batch.
func releaseSealed(batches []*batch) {
	for _, rb := range batches {
		rb.sealed.Release()
	}
}

// lentBuffers tracks the buffers that the Replicator holds, by the address of their first byte.
type lentBuffers struct {
	mu  sync.Mutex
	out map[*byte]*memory.Buffer // under mu
}

// lend adds a reference, which Coalescer.Release drops.
func (l *lentBuffers) lend(b *memory.Buffer) {
	b.Retain()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out[&b.Bytes[0]] = b
}

// Release returns a batch that was passed to Replicator.Append. It is safe for concurrent use. It
// panics on an unknown or already released batch, whose memory may be in use again.
func (c *Coalescer) Release(batch []byte) {
	l := &c.lent
	l.mu.Lock()
	b := l.out[&batch[0]]
	delete(l.out, &batch[0])
	l.mu.Unlock()
	if b == nil {
		panic("producing: batch released twice or never lent")
	}
	b.Release()
}
