package producing

import (
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
)

// batch is a record batch on its way to a log. It fills while builder is set, is sealed once, and
// is written by its group commit. Its results are set before the commit's done channel closes and
// never change afterwards.
type batch struct {
	dest   *destination
	commit *groupCommit
	next   *batch // next batch of the same log and group commit

	builder *recordbatch.Builder // nil once sealed
	sealed  *memory.Buffer       // the encoding; set from sealing until the batch is settled
	records int                  // set when it closes
	bytes   int64                // keys, values and headers of the records

	base    topology.Offset
	version topology.Version
	err     error // until settled, the error of the last attempt

	// appendTime is set if it replaces the timestamps of the records, in ms.
	appendTime int64

	// quorumOnly exempts the batch from min.insync.replicas.
	quorumOnly bool
	// decided marks the batch of a committed HTTP transaction, which a full backlog does not reject.
	decided bool

	// placedWith is the lowest partition count by which a record was placed, or placedInitially. It is 0
	// if growth_fence.go does not apply to the batch.
	placedWith int

	// txn is set for a transactional batch or a marker.
	txn *txnlog.Write

	// Delivery state, owned by the commit loop.
	settled   bool             // base, version and err are final
	inDoubt   bool             // a write attempt may have succeeded
	duplicate bool             // stored by an earlier attempt
	sequenced bool             // has a producer ID, epoch and sequence
	follows   bool             // sent while an earlier frame was in flight; see dedup.Batch.Follows
	pipelined bool             // from AppendBatches; see dedup.Batch.Pipelined
	principal string           // of a client batch that this broker received
	from      *inbound         // the frame that carried it; nil if built here
	index     int              // position in that frame
	sentFor   topology.Version // the generation that the frame addressed
}

// destination identifies the log that a batch goes to.
type destination struct {
	log      topology.LogID
	start    token.Token     // the partition's first token, which determines its leader
	name     string          // topic name; empty for internal logs
	layout   topology.Layout // of the topic
	internal bool
	// pinned, if nonzero, is the only generation that may write the records, because their
	// idempotency claim is valid only there.
	pinned topology.Version
	// expected, if set, is the offset that the records must get. The pointer identifies the write,
	// which shares its batch with no other.
	expected *topology.Offset
	imported bool // each batch has its offset and append time already
	// finishing lets the records use the allowances of a full disk and a full backlog (Q10).
	finishing bool
	isLetter  bool // the finishing records are dead letters, which a stopped topic rejects
}

// logBatches lists the batches of one log in one group commit. Only the last may be open.
type logBatches struct {
	destination
	payoff *recordbatch.Payoff // the topic's compression statistics
	codec  recordbatch.Codec   // that the topic requires

	// full is set once a batch has closed. Keyless records then move to another partition.
	full atomic.Bool

	mu    sync.Mutex
	first *batch // under mu
	open  *batch // under mu: nil if no batch is open
	last  *batch // under mu
	now   int64  // under mu: append time of the last batch in ms; never decreases
}

// span locates the records of one write. They start at record index of batch first and continue
// through the log's following batches. Their offsets are consecutive.
type span struct {
	first   *batch
	index   int // of the first record in its batch
	records int
	batches int // >= 1
}

// err returns the outcome once the group commit is done. A partial write is reported as unknown.
func (s span) err() error {
	if s.batches == 1 {
		return s.first.err
	}
	var failed error
	written := false
	for c, i := s.first, 0; i < s.batches; c, i = c.next, i+1 {
		switch {
		case c.err == nil:
			written = true
		case failed == nil || isUnknown(c.err):
			failed = c.err
		}
	}
	if failed != nil && written && !isUnknown(failed) {
		return errPartial(failed)
	}
	return failed
}

// offset returns the offset of the first record.
func (s span) offset() topology.Offset { return s.first.base + topology.Offset(s.index) }

func (s span) version() topology.Version { return s.first.version }

// done returns a channel that closes when the results are set.
func (s span) done() <-chan struct{} { return s.first.commit.done }

// isDone reports whether the results are set.
func (s span) isDone() bool {
	select {
	case <-s.done():
		return true
	default:
		return false
	}
}

// append adds the records of the writes and sets their spans. Several writes go into one batch. It
// appends the batches that filled up to closed, for the caller to seal.
func (b *logBatches) append(gc *groupCommit, writes []*write, limit int, closed []*batch) []*batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	whole := len(writes) > 1 || writes[0].isAtomic()
	if whole && b.open != nil && !fitsAll(b.open.builder, writes, limit) {
		closed = append(closed, b.close())
	}
	for _, w := range writes {
		w.span = span{}
		w.at = nil
		for i := range w.records {
			rec := &w.records[i]
			if b.open != nil && !whole && !fits(b.open.builder, rec, limit) {
				closed = append(closed, b.close())
			}
			if b.open == nil {
				b.begin(gc, w.now)
			}
			b.add(w, rec)
		}
	}
	if b.open.builder.Size() >= limit {
		closed = append(closed, b.close())
	}
	return closed
}

// recordOverhead is an upper bound on the encoding overhead of a record, excluding headers.
const recordOverhead = 32

// encodedBound returns an upper bound on the encoded size of r.
func encodedBound(r *recordbatch.Record) int {
	return r.Bytes() + recordOverhead + 10*len(r.Headers)
}

// maxAtomicBytes is the largest write that is kept in a single batch.
const maxAtomicBytes = 48 << 20

// isAtomic reports whether w must go into one batch regardless of the batch size. Idempotent writes
// do: a failover could keep the first batches and truncate the rest, and the key would then cover
// only a part.
func (w *write) isAtomic() bool {
	return w.mark != nil && w.bytes <= maxAtomicBytes && len(w.records) <= recordbatch.MaxRecords
}

// fitsAll reports whether the records of all writes fit into b.
func fitsAll(b *recordbatch.Builder, writes []*write, limit int) bool {
	bytes := int64(b.Size())
	records := b.Count()
	for _, w := range writes {
		bytes += w.bytes
		records += len(w.records)
	}
	hasSpace := bytes <= int64(limit) && records <= recordbatch.MaxRecords
	return b.Count() == 0 || hasSpace
}

func fits(b *recordbatch.Builder, r *recordbatch.Record, limit int) bool {
	return b.Count() == 0 || b.Size()+encodedBound(r) <= limit && b.Count() < recordbatch.MaxRecords
}

// add appends rec to the open batch as the next record of w.
func (b *logBatches) add(w *write, rec *recordbatch.Record) {
	c := b.open
	if w.mark != nil && rec.Timestamp == core.NoTimestamp {
		stamped := *rec // a retry may find an earlier attempt, whose time then counts
		stamped.Timestamp = w.mark.Time
		rec = &stamped
	}
	if w.span.first == nil {
		w.span.first, w.span.index = c, c.builder.Count()
	}
	if c != w.at {
		w.at = c
		w.span.batches++
		if c.placedWith == 0 || w.placedWith < c.placedWith {
			c.placedWith = w.placedWith
		}
		if w.mark != nil {
			marked := *rec
			w.mark.Apply(&marked, w.span.records, len(w.records))
			c.builder.SetIdempotent()
			rec = &marked
		}
	}
	w.span.records++
	c.bytes += int64(rec.Bytes())
	c.builder.Append(rec)
}

// begin opens a batch. now is the append time of its first request.
func (b *logBatches) begin(gc *groupCommit, now int64) {
	b.now = max(b.now, now)
	c := &batch{dest: &b.destination, commit: gc, builder: newBuilder()}
	c.builder.Reset(b.now)
	c.builder.SetPayoff(b.payoff)
	c.builder.SetCodec(b.codec)
	if b.last == nil {
		b.first = c
	} else {
		b.last.next = c
	}
	b.last, b.open = c, c
}

// close ends the open batch.
func (b *logBatches) close() *batch {
	c := b.open
	c.records = c.builder.Count()
	b.open = nil
	b.full.Store(true)
	return c
}

// seal encodes the batch and frees its builder. It is called exactly once.
func (c *batch) seal() {
	buf := memory.NewBuffer()
	buf.Bytes = c.builder.Seal(buf.Bytes[:0])
	c.sealed = buf
	freeBuilder(c.builder)
	c.builder = nil
}
