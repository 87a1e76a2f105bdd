package producing

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/memory"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// chunk is one batch on its way to a log. It fills while it is open (builder is set), is sealed once, and is written
// with its round. The results are set before the round's done channel closes and never change after.
type chunk struct {
	place *place
	round *round
	next  *chunk // the chunk after it in the same log and round

	builder *recordbatch.Builder // nil once sealed
	sealed  *memory.Buffer       // the encoded batch; nil before it is sealed and after it is settled
	records int                  // set when it closes
	bytes   int64                // keys, values and headers of the records

	base    topology.Offset
	version topology.Version
	err     error // until it is settled: why the last attempt to write it came to nothing

	// Of its delivery, for the round loop only.
	settled  bool             // base, version and err are what became of it
	doubt    bool             // an attempt to write it may have succeeded
	repeated bool             // it was stored by an earlier attempt
	signed   bool             // the batch has producer id, epoch and sequence
	from     *inbound         // of the frame that it came in from another broker; nil for our own
	index    int              // in that frame
	asked    topology.Version // of the generation that the frame was sent for
}

// place is where a chunk goes.
type place struct {
	log        topology.LogID
	start      token.Token // where the partition starts on the ring: names its leader
	name       string      // of the topic; "" for internal logs
	partitions int         // of the topic
	internal   bool
	// pinned, unless 0, is the only generation that the records may be written in: what is known of their idempotency keys
	// is good for it alone.
	pinned topology.Version
}

// logBatch is what one round holds of one log: chunks in order, of which the last may be open.
type logBatch struct {
	place
	payoff *recordbatch.Payoff // of the topic

	// full means that a chunk has closed: records without a key go on in another partition.
	full atomic.Bool

	mu    sync.Mutex
	first *chunk // under mu
	open  *chunk // under mu; nil when the last chunk is closed or there is none
	last  *chunk // under mu
	now   int64  // under mu: append time of the last chunk, ms; does not go back within a round
}

// span names records of one request in one log: they begin at record index of chunk first and go on through the
// following chunks of that log. Offsets of a span are dense.
type span struct {
	first   *chunk
	index   int // of the first record in its chunk
	records int
	chunks  int // >= 1
}

// err is what became of the records of s, once its round is done: nil when all are written. Where only some are, the
// outcome of the whole is unknown to the client, who may repeat it.
func (s span) err() error {
	if s.chunks == 1 {
		return s.first.err
	}
	var failed error
	written := false
	for c, i := s.first, 0; i < s.chunks; c, i = c.next, i+1 {
		switch {
		case c.err == nil:
			written = true
		case failed == nil || isUnknown(c.err):
			failed = c.err
		}
	}
	if failed != nil && written && !isUnknown(failed) {
		return fmt.Errorf("%w: only some of the records were written: %w", topology.ErrOutcomeUnknown, failed)
	}
	return failed
}

// offset is that of record i of s; its version is version(i).
func (s span) offset() topology.Offset { return s.first.base + topology.Offset(s.index) }

func (s span) version() topology.Version { return s.first.version }

// done is closed when the results are there.
func (s span) done() <-chan struct{} { return s.first.round.done }

// append adds the records of w and says which chunks closed by it: they are to be sealed. It sets w.span.
func (b *logBatch) append(r *round, w *write, limit int, closed []*chunk) []*chunk {
	b.mu.Lock()
	defer b.mu.Unlock()
	w.span, w.at = span{}, nil
	whole := w.whole()
	if whole && b.open != nil && !fitsWhole(b.open.builder, w, limit) {
		closed = append(closed, b.close())
	}
	for i := range w.records {
		rec := &w.records[i]
		if b.open != nil && !whole && !fits(b.open.builder, rec, limit) {
			closed = append(closed, b.close())
		}
		if b.open == nil {
			b.begin(r, w.now)
		}
		b.add(w, rec)
	}
	if b.open.builder.Size() >= limit {
		closed = append(closed, b.close())
	}
	return closed
}

// recordOverhead is more than what the encoding of a record adds to its bytes, headers aside.
const recordOverhead = 32

// encodedBound is at least the size of r once encoded.
func encodedBound(r *recordbatch.Record) int {
	return r.Bytes() + recordOverhead + 10*len(r.Headers)
}

// maxWhole is how many bytes of records go into one chunk when they must not be parted.
const maxWhole = 48 << 20

// whole tells whether the records of w go into one chunk, however large. Those of a request with an idempotency key do: a
// failover may leave the first chunks of a request and cut off the others, and then the key would stand for a part.
func (w *write) whole() bool {
	return w.idem != nil && w.bytes <= maxWhole && len(w.records) <= recordbatch.MaxRecords
}

// fitsWhole tells whether the records of w may go into the chunk of b.
func fitsWhole(b *recordbatch.Builder, w *write, limit int) bool {
	return b.Count() == 0 || int64(b.Size())+w.bytes <= int64(limit) && b.Count()+len(w.records) <= recordbatch.MaxRecords
}

func fits(b *recordbatch.Builder, r *recordbatch.Record, limit int) bool {
	return b.Count() == 0 || b.Size()+encodedBound(r) <= limit && b.Count() < recordbatch.MaxRecords
}

// add appends rec to the open chunk as the next record of w.
func (b *logBatch) add(w *write, rec *recordbatch.Record) {
	c := b.open
	if w.span.first == nil {
		w.span.first, w.span.index = c, c.builder.Count()
	}
	if c != w.at {
		w.at = c
		w.span.chunks++
		if w.idem != nil {
			marked := *rec
			w.idem.Apply(&marked, w.span.records, len(w.records))
			c.builder.SetIdempotent()
			rec = &marked
		}
	}
	w.span.records++
	c.bytes += int64(rec.Bytes())
	c.builder.Append(rec)
}

// begin opens a chunk. now is the append time of the request that begins it.
func (b *logBatch) begin(r *round, now int64) {
	b.now = max(b.now, now)
	c := &chunk{place: &b.place, round: r, builder: newBuilder()}
	c.builder.Reset(b.now)
	c.builder.SetPayoff(b.payoff)
	if b.last == nil {
		b.first = c
	} else {
		b.last.next = c
	}
	b.last, b.open = c, c
}

// close ends the open chunk.
func (b *logBatch) close() *chunk {
	c := b.open
	c.records = c.builder.Count()
	b.open = nil
	b.full.Store(true)
	return c
}

// seal encodes the chunk and lets the builder go. One goroutine seals a chunk, once.
func (c *chunk) seal() {
	buf := memory.NewBuffer()
	buf.Bytes = c.builder.Seal(buf.Bytes[:0])
	c.sealed = buf
	freeBuilder(c.builder)
	c.builder = nil
}
