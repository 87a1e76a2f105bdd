package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Limits of what one cursor keeps.
const (
	maxCursorBytes = 4 << 20
	maxCursorReads = 64
)

// oneJobBytes is the size of a read for a single record. A read returns at least one batch of any size.
// The store scans from its last index entry in steps of this size, so a smaller one takes many system calls.
const oneJobBytes = 8 << 10

// A cursor reads one partition for one queue, and keeps what it has read. A thousand receives of one
// record each would otherwise decode a batch a thousand times.
//
// Its lock also keeps two requests from reading the same ready entries. It is not held while a request
// waits for a quorum.
type cursor struct {
	leader *Leader
	pt     *partition
	queue  string
	lock   chan struct{}

	topic     *topology.Topic // of the current request
	owner     string          // that bytes are charged to
	readBytes int             // of the next read
	reads     []*cachedRead   // oldest first
	cleaned   topology.Offset // how far the log was compacted before those reads
	bytes     int64
	used      bool // since the last expiry
	closed    bool // it has left partition.cursors

	behindSince time.Time // see holdsBack
	readsOneJob bool      // so reading ahead would be wasted
}

// cachedRead covers consecutive offsets.
type cachedRead struct {
	spans []span
	bytes int64
}

// span is the offsets [from, to): one committed batch, or offsets that permanently have no record.
type span struct {
	from, to topology.Offset
	data.Batch
	records []recordbatch.Record // nil until they are decoded
	lost    bool                 // the offsets were deleted or damaged
	read    *cachedRead
}

// errNotStored means that a committed offset cannot be read here yet.
var errNotStored = fmt.Errorf("%w: the partition's leader is still getting the records", topology.ErrUnavailable)

// lockCursor returns the cursor of a queue, which the caller must unlock.
func (ld *Leader) lockCursor(ctx context.Context, pt *partition, t *topology.Topic, queue string) (*cursor, error) {
	for {
		v, ok := pt.cursors.Load(queue)
		if !ok {
			v, _ = pt.cursors.LoadOrStore(queue, &cursor{leader: ld, pt: pt, queue: queue, lock: make(chan struct{}, 1)})
		}
		c := v.(*cursor)
		select {
		case c.lock <- struct{}{}:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: other requests are reading the partition", topology.ErrUnavailable)
		}
		if !c.closed {
			c.topic, c.used = t, true
			c.dropCompacted()
			return c, nil
		}
		<-c.lock
	}
}

// dropCompacted keeps the cursor from delivering records that the queue's status already counts as lost.
func (c *cursor) dropCompacted() {
	if !c.topic.Config.Compacts() {
		return
	}
	if cleaned := c.leader.cfg.Compaction(c.pt.log).Cleaned; cleaned != c.cleaned {
		c.cleaned = cleaned
		c.clear()
	}
}

// sideCursor returns a cursor that reads for a queue without delaying its receivers. The caller must clear it.
func (ld *Leader) sideCursor(pt *partition, t *topology.Topic, d *ledger.Definition) *cursor {
	return &cursor{leader: ld, pt: pt, queue: d.Name, topic: t, owner: d.Creator}
}

// unlock leaves half of the pool to the requests that are in progress.
func (c *cursor) unlock() {
	if pool := c.leader.cache; c.bytes > 0 && pool.Used() > pool.Limit()/2 && pool.Held(c.owner) > pool.Limit()/16 {
		c.clear()
	}
	<-c.lock
}

// expireCursors frees the cursors that were not used since the last call, or all of them.
func (pt *partition) expireCursors(all bool) {
	for queue, v := range pt.cursors.Range {
		c := v.(*cursor)
		if !all && len(c.lock) > 0 {
			continue
		}
		c.lock <- struct{}{}
		if c.closed = c.closed || all || !c.used; c.closed {
			c.clear()
			pt.cursors.CompareAndDelete(queue, v)
		}
		c.used = false
		<-c.lock
	}
}

func (c *cursor) clear() {
	for len(c.reads) > 0 {
		c.drop(c.reads[0])
	}
}

func (c *cursor) drop(r *cachedRead) {
	if i := slices.Index(c.reads, r); i >= 0 {
		c.reads, c.bytes = slices.Delete(c.reads, i, i+1), c.bytes-r.bytes
		c.leader.cache.Release(c.owner, r.bytes)
	}
}

// keep makes r, which grows by n bytes, the newest read. It waits for memory without holding any.
func (c *cursor) keep(ctx context.Context, r *cachedRead, n int) error {
	c.drop(r)
	pool, size := c.leader.cache, r.bytes+int64(n)
	for len(c.reads) > 0 && (len(c.reads) >= maxCursorReads || c.bytes+size > maxCursorBytes || !pool.Allows(c.owner, size)) {
		c.drop(c.reads[0])
	}
	admitted := min(size, pool.Limit()/4) // every stored batch stays readable
	if err := pool.Wait(ctx, c.owner, admitted, time.Second); err != nil {
		return err
	}
	pool.Charge(c.owner, size-admitted)
	r.bytes, c.reads, c.bytes = size, append(c.reads, r), c.bytes+size
	return nil
}

// spanAt returns the span that contains a committed offset.
func (c *cursor) spanAt(ctx context.Context, at topology.Offset) (*span, error) {
	if start := c.leader.cfg.Records.Info(c.pt.log).Start; at < start {
		return &span{from: at, to: start, lost: true}, nil
	}
	for _, r := range slices.Backward(c.reads) {
		if sp := r.find(at); sp != nil {
			return sp, nil
		}
	}
	if c.readsOneJob {
		c.readBytes = oneJobBytes
	}
	res, err := c.leader.cfg.Reads.Reader.CopyBatches(ctx, c.topic, c.pt.log.Partition, at, c.readBytes)
	if out, ok := errors.AsType[*topology.OutOfRange](err); ok && at < out.Start {
		return &span{from: at, to: out.Start, lost: true}, nil
	} else if ok || errors.Is(err, fetch.ErrPending) || err == nil && res.Next <= at {
		return nil, errNotStored
	} else if err != nil {
		return nil, err
	}
	r, size, next := new(cachedRead), 0, at
	skipTo := func(to topology.Offset) {
		overlaps := func(gap data.OffsetRange) bool { return gap.From < to && next < gap.To }
		if next < to {
			r.spans = append(r.spans, span{from: next, to: to, lost: slices.ContainsFunc(slices.Concat(res.Damaged, res.Missing), overlaps), read: r})
		}
	}
	for _, b := range res.Batches {
		skipTo(b.Header.BaseOffset)
		r.spans = append(r.spans, span{from: b.Header.BaseOffset, to: b.Header.Next(), Batch: b, read: r})
		size, next = size+len(b.Bytes), b.Header.Next()
	}
	skipTo(res.Next)
	const spanBytes = 192
	return r.find(at), c.keep(ctx, r, size+spanBytes*len(r.spans))
}

func (r *cachedRead) find(at topology.Offset) *span {
	if i := sort.Search(len(r.spans), func(i int) bool { return r.spans[i].to > at }); i < len(r.spans) && r.spans[i].from <= at {
		return &r.spans[i]
	}
	return nil
}

// decode returns the records of sp from an offset on. The caller must not modify them. A batch that was
// stored corrupt has none, and becomes lost.
func (c *cursor) decode(ctx context.Context, sp *span, from topology.Offset) ([]recordbatch.Record, error) {
	if sp.records == nil && sp.Header.Records > 0 {
		if err := c.keep(ctx, sp.read, recordbatch.DecodedSize(sp.Header, sp.Bytes)); err != nil {
			return nil, err
		}
		var err error
		if sp.records, err = new(recordbatch.Decoder).Decode(sp.Bytes); err != nil {
			sp.Batch, sp.records, sp.lost = data.Batch{}, nil, true
		}
	}
	i, _ := slices.BinarySearchFunc(sp.records, from, func(r recordbatch.Record, at topology.Offset) int { return cmp.Compare(r.Offset, at) })
	return sp.records[i:], nil
}
