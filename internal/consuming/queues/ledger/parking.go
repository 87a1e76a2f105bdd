package ledger

import (
	"container/heap"
	"math"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Parking keeps waiting entries from using up the room of ready ones (Q11):
//
//  1. At the end of an operation, the entries that have begun to wait move from Queue.entries to
//     Queue.parked, unless there are few. That writes nothing: only a snapshot shows which are parked.
//  2. find and head bring back an entry that an operation needs. Code that reads Queue.entries or
//     Queue.keys directly sees no parked entry.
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
	if e := q.entries[offset]; e != nil {
		return e
	}
	if taken := q.parked.take(offset); len(taken) > 0 {
		return q.unpark(taken[0])
	}
	return nil
}

// head returns the entry of a key, or nil.
func (q *Queue) head(key uint64) *entry {
	if parked, ok := q.parked.keys[key]; ok {
		return q.find(parked.offset)
	}
	return q.keys[key]
}

// unpark makes an entry of an item that was taken from q.parked. As after a failover, it knows none of
// its successors.
func (q *Queue) unpark(it item) *entry {
	e := &entry{fields: it.fields, queue: q, offset: it.offset, known: it.offset + 1}
	if e.Due <= q.m.now {
		e.State, e.Due = ready, 0
	}
	q.entries[e.offset] = e
	q.link(e)
	return e
}

// unparkDue makes due entries ready, until want are or there is no room.
func (q *Queue) unparkDue(want int) {
	for q.deliverable() < want && q.parked.nextDue() <= q.m.now {
		room, _ := q.entryRoom()
		if room == 0 {
			return
		}
		for _, it := range q.parked.takeDue(q.m.now, room) {
			q.unpark(it)
		}
		q.publish()
	}
}

// park is step 1. It invalidates all pointers to waiting entries.
func (q *Queue) park() {
	candidates := q.newlyWaiting
	parksAll := q.parksAll
	q.newlyWaiting = nil
	q.parksAll = false
	if q.waiting == 0 || !q.m.mayPark() {
		return
	}
	if q.waiting-len(candidates) > maxUnparked { // they began to wait below Level6
		candidates = q.sortedEntries()
	}
	keep := maxUnparked
	if len(candidates) > 0 && (parksAll || !q.hasSpareMemory()) {
		keep = 0
	}
	var items []item
	for i := len(candidates) - 1; i >= 0 && q.waiting > keep; i-- {
		e := candidates[i]
		if e.State != waiting || q.entries[e.offset] != e {
			continue
		}
		if e.dirty {
			q.flush()
		}
		q.unlink(e)
		delete(q.entries, e.offset)
		items = append(items, item{e.offset, e.fields})
	}
	q.parked.add(items)
}

// setAlarm makes Tick wake the receivers when the first parked entry falls due.
func (q *Queue) setAlarm() {
	due := q.parked.nextDue()
	if due == q.alarm.Due {
		return
	}
	q.stopAlarm()
	q.alarm.Due = due
	if due < math.MaxInt64 {
		q.alarm.State = waiting
		heap.Push(&q.m.timers, &q.alarm)
	}
}

func (q *Queue) stopAlarm() {
	if q.alarm.State == waiting {
		heap.Remove(&q.m.timers, int(q.alarm.timer))
		q.alarm.State = settled
	}
}
