package ledger

import (
	"maps"
	"slices"
)

// checkInvariants compares the parts of the queue with a recount.
func (w *world) checkInvariants() {
	w.t.Helper()
	w.checkEntrySet(&w.q().entries)
	w.checkKeyChains(w.q())
	w.checkBatches(w.q())
}

func (w *world) checkEntrySet(s *entrySet) {
	recount := entrySet{holds: map[string][]*entry{}, timers: new(timers)}
	recount.setLimit(s.turns.limit)
	for _, e := range s.stops.sorted() {
		clone := *e
		clone.tenant = nil
		recount.turns.add(&clone)
	}
	parked := parkedReader{set: &s.parked}
	for _, e := range s.sorted() {
		_, isParked := parked.find(e.offset)
		w.check(!isParked && e.State != settled, "an active entry is parked or settled")
		clone := *e
		clone.tenant = nil
		recount.link(&clone)
	}
	counters := func(s *entrySet) []int {
		t := &s.turns
		return []int{
			s.running, s.waiting, s.blocked, s.returned, s.returnedReady, s.returnsAhead, int(s.bytes), len(s.holds),
			t.ready, t.startable, t.startableFresh, len(t.tenants), t.rounds[fresh].length + t.rounds[returning].length,
		}
	}
	if got, want := counters(s), counters(&recount); !slices.Equal(got, want) {
		w.t.Fatalf("the counters are %v, but a recount gives %v", got, want)
	}
}

func (w *world) checkKeyChains(q *Queue) {
	later := map[uint64]int32{}
	for _, r := range w.records[:q.next] {
		if q.isSuccessor(r) && !q.skips(r.Offset) {
			later[r.Key]++
		}
	}
	recount := newKeyChains()
	for _, e := range q.entries.active {
		_, isParked := q.entries.parked.keys[e.Key]
		w.check(!isParked && recount.heads[e.Key] == nil, "a key has two heads")
		w.check(e.Behind >= later[e.Key], "a head counts too few successors")
		w.check(q.chains.seeking[e] == (e.State == seeking || e.blocksLane() || e.Unchecked), "the wrong heads are seeking")
		recount.add(e)
	}
	w.check(maps.Equal(recount.heads, q.chains.heads) && recount.bytes == q.chains.bytes, "the chains differ from a recount")
}
