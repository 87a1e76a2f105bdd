package ledger

import (
	"container/heap"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// entrySet holds the entries of a queue, and indexes them by state.
//
// An offset is active or parked, never both. Each counter equals a recount of the active entries.
type entrySet struct {
	active map[topology.Offset]*entry
	parked parkedSet

	turns   turns
	batches batchSet
	stops   stopSet
	holds   map[string][]*entry
	timers  *timers // shared by the queues of a Machine
	alarm   entry   // stands for the parked entries in timers

	running       int // leased or held
	waiting       int
	returned      int // ready or running, and not for the first time
	returnedReady int
	returnsAhead  int // see fields.returnsAhead
	blocked       int
	bytes         int64

	// The candidates for parking, from the current operation:
	newlyWaiting  []*entry
	newlyReturned []*entry
}

func (s *entrySet) sorted() []*entry {
	return slices.SortedFunc(maps.Values(s.active), byOffset)
}

// link adds an active entry to the indexes of its state. It drops a settled one.
func (s *entrySet) link(e *entry) {
	if e.takesTurns() {
		s.turns.add(e)
	} else {
		s.turns.forget(e)
	}
	switch e.State {
	case settled:
		delete(s.active, e.offset)
		return
	case ready:
		e.returned = e.kind() == returning
	case leased:
		heap.Push(s.timers, e)
	case waiting:
		s.newlyWaiting = append(s.newlyWaiting, e)
		heap.Push(s.timers, e)
	case held:
		s.holds[e.Hold] = append(s.holds[e.Hold], e)
	}
	s.count(e, 1)
}

// unlink undoes link before an entry changes. A hold is removed as a whole, by Resolve.
func (s *entrySet) unlink(e *entry) {
	if e.State == settled {
		return
	}
	if e.takesTurns() {
		s.turns.remove(e)
	}
	if e.State == leased || e.State == waiting {
		heap.Remove(s.timers, int(e.timer))
	}
	s.count(e, -1)
}

// count adds an entry to the counters, or with the sign -1 subtracts it.
func (s *entrySet) count(e *entry, sign int) {
	s.bytes += int64(sign) * e.size()
	switch {
	case e.isRunning():
		s.running += sign
	case e.State == waiting:
		s.waiting += sign
	case e.blocked:
		s.blocked += sign
	case e.State == ready && e.returned:
		s.returnedReady += sign
	}
	if e.returned && e.takesTurns() {
		s.returned += sign
	}
	if e.returnsAhead() {
		s.returnsAhead += sign
	}
}

// setLimit starts the turns over with another MaxPerKey.
func (s *entrySet) setLimit(limit int) {
	s.turns = turns{limit: limit, tenants: map[uint64]*tenant{}}
	for _, e := range s.sorted() {
		if e.takesTurns() {
			e.tenant = nil
			s.turns.add(e)
		}
	}
	for _, e := range s.stops.sorted() {
		e.tenant = nil
		s.turns.add(e)
	}
}

// setAlarm makes Tick wake the receivers when the first parked entry falls due.
func (s *entrySet) setAlarm() {
	due := s.parked.nextDue()
	if due == s.alarm.Due {
		return
	}
	s.stopAlarm()
	s.alarm.Due = due
	if due < never {
		s.alarm.State = waiting
		heap.Push(s.timers, &s.alarm)
	}
}

func (s *entrySet) stopAlarm() {
	if s.alarm.State == waiting {
		heap.Remove(s.timers, int(s.alarm.timer))
		s.alarm.State = settled
	}
}
