package producing

import (
	"sync"

	"github.com/skeinmq/skein/internal/memory"
	"github.com/skeinmq/skein/internal/recordbatch"
)

// Buffers and builders belong to chunks in flight, not to logs: nothing is kept for a log that is idle. Large ones are
// left to the collector.
const keepBytes = 256 << 10

var builders = sync.Pool{New: func() any { return new(recordbatch.Builder) }}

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
	out map[*byte]*memory.Buffer // under mu
}

// lend adds a reference that Release takes back.
func (l *lent) lend(b *memory.Buffer) {
	b.Retain()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.out == nil {
		l.out = map[*byte]*memory.Buffer{}
	}
	l.out[&b.Bytes[0]] = b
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
	b.Release()
}
