package ledger

import (
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Parking keeps waiting entries from using up the room of ready ones (Q11):
//
//  1. At the end of an operation, the entries that have begun to wait are parked, unless there are few.
//     That writes nothing: only a snapshot shows which are parked. Returning jobs that are due, but far
//     from their turn, wait again and are parked too.
//  2. find and head bring back an entry that an operation needs. Code that reads entrySet.active or
//     keyChains.heads directly sees no parked entry.
//  3. Plan brings back due entries as receivers need them. A timer only wakes the receivers, so a
//     million entries that fall due together stay packed.
//
// Parking always succeeds, because it frees memory. A queue that has used up its share of Config.Parked
// instead stops examining records.
//
// Forgetting delayed records and scanning for them again would need less memory, but with random due
// times it would read the log over and over.

const (
	// maxUnparked is how many waiting entries of a queue keep their whole reason and their successors.
	maxUnparked = 1024
	// shortReasonBytes limits the reason of a parked entry.
	shortReasonBytes = 128
)

// shorten returns the start of a reason, without keeping the rest in memory.
func shorten(reason string) string {
	if len(reason) <= shortReasonBytes {
		return reason
	}
	const ellipsis = "..."
	return strings.ToValidUTF8(reason[:shortReasonBytes-len(ellipsis)], "") + ellipsis
}

// find returns the entry at an offset, or nil.
func (q *Queue) find(offset topology.Offset) *entry {
	if e := q.entries.active[offset]; e != nil {
		return e
	}
	if taken := q.entries.parked.take(offset); len(taken) > 0 {
		return q.unpark(taken[0])
	}
	return nil
}

// head returns the entry of a key, or nil.
func (q *Queue) head(key uint64) *entry {
	if parked, ok := q.entries.parked.keys[key]; ok {
		return q.find(parked.offset)
	}
	return q.chains.heads[key]
}

// unpark makes an entry of an item that was taken from the parked set.
func (q *Queue) unpark(it item) *entry {
	e := q.newEntry(it.offset)
	e.fields = it.fields
	q.activate(e)
	return e
}

// activate links an entry that was parked or loaded. It knows none of its successors.
// One that is due does not wait for the next Tick, because later jobs could be unparked and leased first.
func (q *Queue) activate(e *entry) {
	if e.State == waiting && e.Due <= q.m.now {
		e.setReady(e.Due)
	}
	e.known = e.offset + 1
	e.rank = e.offset
	if e.Unchecked {
		q.seek(e)
	}
	q.chains.add(e)
	q.entries.batches.add(e)
	q.link(e)
	q.orderBatch(e.orderKey())
}

// unparkDue is step 3, for a response of want jobs. Neither kind of job waits for the other.
func (q *Queue) unparkDue(want int) {
	parked := &q.entries.parked
	unparkBlock := func(k kind, room int) {
		for _, it := range parked.takeDue(k, q.m.now, room) {
			q.unpark(it)
		}
		q.publish()
	}
	for parked.nextDueOf(returning) <= q.m.now && !q.capacity.hasEnoughReturns() {
		unparkBlock(returning, q.capacity.returnRoom())
	}
	for parked.nextDueOf(fresh) <= q.m.now && q.capacity.shortage(want) > 0 {
		room, _ := q.capacity.entryRoom()
		if room == 0 {
			return
		}
		unparkBlock(fresh, room)
	}
}

// deferReturns prepares the surplus of the jobs that have just returned for parking. They keep their due
// times, and so their order. Jobs that fail again and again would otherwise leave no entry to any other.
func (q *Queue) deferReturns() {
	for _, e := range slices.Backward(q.entries.newlyReturned) {
		isSurplus := q.capacity.hasEnoughReturns() || q.capacity.displacesEarlierReturn(e)
		if !isSurplus {
			break
		}
		staysActive := e.Batch != 0 || e.blocked || q.isSpent(e)
		if e.State == ready && !q.chains.seeking[e] && !staysActive {
			q.waitUntil(e, e.fields, e.Due)
			q.parksAll = true
		}
	}
	q.entries.newlyReturned = emptied(q.entries.newlyReturned)
}

// park is step 1. It invalidates all pointers to waiting entries.
func (q *Queue) park() {
	candidates := q.entries.newlyWaiting
	parksAll := q.parksAll
	q.entries.newlyWaiting = nil
	q.parksAll = false
	if q.entries.waiting == 0 {
		return
	}
	keep := maxUnparked
	if len(candidates) > 0 && (parksAll || !q.capacity.hasSpareMemory()) {
		keep = 0
	}
	items := make([]item, 0, min(len(candidates), max(0, q.entries.waiting-keep)))
	for i := len(candidates) - 1; i >= 0 && q.entries.waiting > keep; i-- {
		e := candidates[i]
		if e.State != waiting || q.entries.active[e.offset] != e || q.chains.seeking[e] || e.Batch != 0 {
			continue
		}
		if e.dirty {
			q.flush()
		}
		q.entries.unlink(e)
		q.chains.remove(e)
		delete(q.entries.active, e.offset)
		items = append(items, item{e.offset, e.fields})
	}
	q.entries.parked.add(items)
}
