package ledger

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// place is where a queue keeps a job. A job without an entry need not be finished.
type place uint8

const (
	placeActive    place = iota // it has an entry
	placeParked                 // it has a packed entry
	placeBehindKey              // the head of its key or lane counts it
	placeUnscanned              // it lies at or above Queue.next
	placeFinished               // the queue will not come to it again
)

func (p place) hasEntry() bool { return p == placeActive || p == placeParked }

// locate returns the place of a job, and a copy of its entry if it has one. A job that is canceled before
// it gets an entry keeps its place until the queue passes it.
func (q *Queue) locate(r Seen, parked *parkedReader) (place, item) {
	if e := q.entries.active[r.Offset]; e != nil && e.State != seeking {
		return placeActive, item{e.offset, e.fields}
	}
	it, isParked := parked.find(r.Offset)
	switch {
	case isParked:
		return placeParked, it
	case r.Offset >= q.next:
		return placeUnscanned, item{}
	case q.isSuccessor(r) && !q.skips(r.Offset) && !q.outcomes.isDetached(r.Offset):
		return placeBehindKey, item{}
	}
	return placeFinished, item{}
}

// isSuccessor reports whether a record waits for an earlier one of its key.
func (q *Queue) isSuccessor(r Seen) bool {
	if e := q.chains.heads[r.Key]; e != nil {
		return e.offset < r.Offset
	}
	parked, ok := q.entries.parked.keys[r.Key]
	return ok && parked.offset < r.Offset
}

// isPassedOver reports whether a key that reaches a job must not start it.
func (q *Queue) isPassedOver(offset topology.Offset) bool {
	return q.outcomes.isCanceled(offset) || q.outcomes.isDetached(offset) || q.skips(offset)
}

// parkedReader looks up ascending offsets, and decodes each block once. The set must not change meanwhile.
type parkedReader struct {
	set   *parkedSet
	block *block
	items []item
}

func (r *parkedReader) find(offset topology.Offset) (item, bool) {
	i := r.set.search(offset)
	if i == len(r.set.blocks) || r.set.blocks[i].first > offset {
		return item{}, false
	}
	if b := r.set.blocks[i]; b != r.block {
		r.block = b
		r.items = b.items()
	}
	n, found := slices.BinarySearchFunc(r.items, offset, func(it item, offset topology.Offset) int { return cmp.Compare(it.offset, offset) })
	if !found {
		return item{}, false
	}
	return r.items[n], true
}
