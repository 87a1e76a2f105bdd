package ledger

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// jobTable is the state of a queue that survives a failover. Its methods only read: they cannot reach the
// journal or a transition, and leave parked entries packed.
type jobTable struct {
	*Definition
	now  *int64 // Machine.now
	next topology.Offset

	entries  entrySet
	chains   keyChains
	outcomes outcomes
}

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
func (t *jobTable) locate(r Seen, parked *parkedReader) (place, item) {
	if e := t.entries.active[r.Offset]; e != nil && e.State != seeking {
		return placeActive, item{e.offset, e.fields}
	}
	it, isParked := parked.find(r.Offset)
	switch {
	case isParked:
		return placeParked, it
	case r.Offset >= t.next:
		return placeUnscanned, item{}
	case t.isSuccessor(r) && !t.skips(r.Offset) && !t.outcomes.isDetached(r.Offset):
		return placeBehindKey, item{}
	}
	return placeFinished, item{}
}

// isSuccessor reports whether a record waits, without an entry, for an earlier one of its key.
func (t *jobTable) isSuccessor(r Seen) bool {
	if t.RunsLatest() {
		return false
	}
	if e := t.chains.heads[r.Key]; e != nil {
		return e.offset < r.Offset
	}
	parked, ok := t.entries.parked.keys[r.Key]
	return ok && parked.offset < r.Offset
}

// isPassedOver reports whether a key that reaches a job must not start it.
func (t *jobTable) isPassedOver(offset topology.Offset) bool {
	return t.outcomes.isCanceled(offset) || t.outcomes.isDetached(offset) || t.skips(offset)
}

// firstHead returns the lowest offset of any head, or else next. Where only the latest job runs, that
// includes the jobs ahead of a head, which must not run again after their successors.
func (t *jobTable) firstHead() topology.Offset {
	first := t.next
	for _, e := range t.entries.active {
		isAhead := e.Batch != 0 && t.RunsLatest()
		if e.Key != 0 || isAhead {
			first = min(first, e.offset)
		}
	}
	for _, head := range t.entries.parked.keys {
		first = min(first, head.offset)
	}
	return first
}

// firstUnreached returns an offset below which every unsettled job has an entry, but at least from.
func (t *jobTable) firstUnreached(from topology.Offset) topology.Offset {
	first := t.next
	for _, e := range t.chains.heads {
		if first <= from {
			return from // which spares a walk the visit of every lane for each page
		}
		if e.Behind > 0 {
			first = min(first, e.offset)
		}
	}
	for _, b := range t.entries.parked.blocks {
		if b.behind > 0 {
			first = min(first, b.first)
			break
		}
	}
	return max(from, first)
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
