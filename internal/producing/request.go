package producing

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// request is the state of one call of Append, AppendEncoded or AppendPipelined.
type request struct {
	recordList

	in        *core.AppendRequest  // valid until the call returns
	encoded   *core.EncodedRequest // likewise; nil unless the call is AppendEncoded
	converted core.AppendRequest   // in, for a call that takes another type
	principal string               // scopes idempotency keys and producer IDs
	draining  <-chan struct{}      // see core.Caller
	slack     int                  // bytes by which records may exceed the topic's limit

	topic    topology.Topic
	now      int64
	deadline writeDeadline // for waiting on unwritable ranges
	mark     dedup.Mark
	groups   []partitionGroup
	slots    []slot // one per record, if there are several groups
	sorted   []recordbatch.Record
	batches  []clientBatch // set instead of records for encoded batches

	pausedUntil time.Time // see pauseEnd

	duplicate bool // see core.AppendResult
	inUse     bool // a group commit still references it, so it must not be pooled
}

// slot locates a record within request.groups.
type slot struct{ group, index int32 }

// partitionGroup holds the records of a request that go to one log.
type partitionGroup struct {
	w       write
	token   token.Token // of the first key
	keyless bool        // keyless records, for any partition
	queued  bool        // w is or was in a group commit of this broker
	err     error       // the outcome

	// With an idempotency key (idempotent.go).
	known  int        // see knownPartitions
	probe  int        // if nonzero, only look up a group of so many records; w.records is empty meanwhile
	code   resultCode // of the last attempt; unlike err, it always shows a lost response
	stored bool       // result has the location
	result idempotentResult
}

// lendMemory lets g move its part of the request's memory into its group commit. The first group takes
// the reservation of the body, which the caller must clear once that group is queued.
func (r *request) lendMemory(g *partitionGroup, isFirst bool) {
	g.w.source = &r.recordList
	g.w.held = 0
	if isFirst {
		g.w.held = r.in.Reserved
	}
}

// outcome combines the outcomes of the groups, which all have one, and prepares their receipts.
func (r *request) outcome() error {
	written := false
	var unknown, failed error
	for i := range r.groups {
		g := &r.groups[i]
		if g.stored {
			r.stamp(g, g.result.time)
			r.duplicate = r.duplicate || g.result.duplicate
		}
		switch {
		case g.err == nil:
			written = written || g.stored || g.queued // neither, after a probe that found nothing
		case isUnknown(g.err):
			unknown = g.err
			r.inUse = r.inUse || (g.queued && !g.w.span.isDone())
		case failed == nil:
			failed = g.err
		}
	}
	switch {
	case unknown != nil:
		return unknown
	case failed != nil && written:
		return errPartial(failed)
	default:
		return failed
	}
}

// maxPooledRecords keeps large requests out of the pool.
const maxPooledRecords = 1 << 10

var requests = sync.Pool{New: func() any { return new(request) }}

// free releases the memory of r and returns r to the pool.
func (r *request) free() {
	large := cap(r.records) > maxPooledRecords
	r.release()
	if r.inUse || large {
		return
	}
	clear(r.sorted)
	clear(r.groups)
	clear(r.batches)
	*r = request{
		recordList: recordList{records: r.records}, mark: r.mark,
		groups: r.groups[:0], slots: r.slots[:0], sorted: r.sorted[:0], batches: r.batches[:0],
	}
	requests.Put(r)
}

func bytesOf(records []recordbatch.Record) int64 {
	n := int64(0)
	for i := range records {
		n += int64(encodedBound(&records[i]))
	}
	return n
}

// stamp sets the timestamp of g's records that have none, or of all if the topic ignores theirs.
func (r *request) stamp(g *partitionGroup, ms int64) {
	for i := range g.w.records {
		if rec := &g.w.records[i]; rec.Timestamp == core.NoTimestamp || r.topic.Config.UsesAppendTime() {
			rec.Timestamp = ms
		}
	}
}

// decode reserves memory for the records and decodes them. limit is the largest record.
func (r *request) decode(ctx context.Context, limit int) error {
	if r.in.Records == nil {
		return core.Invalid("body: no records")
	}
	r.copied = !r.in.SameKey || r.in.IdempotencyKey != ""
	var extra int64
	if r.in.WantReceipts {
		extra = r.in.BodyBytes // the body outlives its group commit while the receipts are sent
	}
	err := r.fill(ctx, extra, func() error { return r.in.Records.Decode(&r.recordList, limit) })
	switch {
	case err == nil && len(r.records) == 0:
		return core.Invalid("body: no records")
	case err == nil, errors.Is(err, topology.ErrTooLarge), errors.Is(err, topology.ErrBusy), errors.Is(err, topology.ErrInvalid):
		return err
	default:
		return core.Invalid("%w", err)
	}
}
