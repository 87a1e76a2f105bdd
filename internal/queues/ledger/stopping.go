package ledger

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
)

// A job that is canceled while it runs has finished, but its handler has yet to return. The next job of
// its key must not start beside that (Q12):
//
//  1. The cancel settles the job as any other, and leaves a stop with its lease, key and tenant.
//  2. While a key has a stop, its ready entries are blocked. A stop also counts as a running job of its tenant.
//  3. The stop ends with any verdict on its lease but an extension, or at the lease's deadline.
//
// Keeping the job's entry would need no second set. But every count, floor and seek would have to treat it
// as finished, and a broker that does not know such entries would deliver the job again.

// maxStops is the most stops of a queue, so that they fit into one record. Further cancels free their keys at once.
const maxStops = 2000

// stop is the stored form of a stop. Its expiry is not stored, because a replay derives that.
type stop struct {
	Ref
	Key    uint64 `json:"key,omitempty"`
	Tenant uint64 `json:"tenant,omitempty"`
	Due    int64  `json:"due,omitempty"` // 0 removes the stop
}

// stopSet holds stops as entries in the state stopping, so that they share the timers and turns of jobs.
type stopSet struct {
	byLease map[Ref]*entry
	byKey   map[uint64]int // how many each key has
	changes []stop         // since the last record
}

func (s *stopSet) bytes() int64 { return entryBytes * int64(len(s.byLease)) }

func (s *stopSet) holds(key uint64) bool { return s.byKey[key] > 0 }

func (s *stopSet) sorted() []*entry {
	return slices.SortedFunc(maps.Values(s.byLease), func(a, b *entry) int {
		return cmp.Or(byOffset(a, b), cmp.Compare(a.Lease, b.Lease))
	})
}

// stored returns all stops, for a whole state.
func (s *stopSet) stored() (list []stop) {
	for _, e := range s.sorted() {
		list = append(list, stop{Ref{e.offset, e.Lease}, e.Key, e.Tenant, e.Due})
	}
	return list
}

// leaveStop is step 1, for a leased job that is about to be canceled. An SQS client does not learn of a
// cancel, so its key does not wait for it.
func (q *Queue) leaveStop(e *entry) {
	s := stop{Ref: Ref{e.offset, e.Lease}, Tenant: e.Tenant, Due: e.Due}
	if q.KeepsKeyOrder() { // otherwise its key is a lane
		s.Key = e.orderKey()
	}
	stops := &q.entries.stops
	holdsNothing := s.Key == 0 && s.Tenant == 0
	if holdsNothing || e.TimesOut || len(stops.byLease) >= maxStops {
		return
	}
	q.addStop(s)
	stops.changes = append(stops.changes, s)
}

// addStop is step 2. The caller orders the batch of its key afterwards.
func (q *Queue) addStop(s stop) {
	stops := &q.entries.stops
	if stops.byLease == nil {
		stops.byLease = map[Ref]*entry{}
		stops.byKey = map[uint64]int{}
	}
	e := &entry{queue: q, offset: s.Offset}
	e.fields = fields{State: stopping, Lease: s.Lease, Key: s.Key, Tenant: s.Tenant, Due: s.Due}
	stops.byLease[s.Ref] = e
	if s.Key != 0 {
		stops.byKey[s.Key]++
	}
	q.entries.turns.add(e)
	heap.Push(q.entries.timers, e)
}

// confirmStop ends the stop of a lease whose worker has reported, if there is one.
func (q *Queue) confirmStop(r Ref) {
	stops := &q.entries.stops
	if e := stops.byLease[r]; e != nil {
		q.endStop(e)
		stops.changes = append(stops.changes, stop{Ref: r})
	}
}

// endStop is step 3.
func (q *Queue) endStop(e *entry) {
	stops := &q.entries.stops
	delete(stops.byLease, Ref{e.offset, e.Lease})
	stops.byKey[e.Key]--
	if !stops.holds(e.Key) {
		delete(stops.byKey, e.Key)
	}
	q.entries.turns.remove(e)
	q.entries.turns.forget(e)
	heap.Remove(q.entries.timers, int(e.timer))
	q.orderBatch(e.Key)
	q.woken = true
}

// loadStops applies the stops of a stored record.
func (rp *replay) loadStops(list []stop) {
	if rp.stops == nil && len(list) > 0 {
		rp.stops = map[Ref]stop{}
	}
	for _, s := range list {
		if s.Due == 0 {
			delete(rp.stops, s.Ref)
		} else {
			rp.stops[s.Ref] = s
		}
	}
}

// indexStops adds the loaded stops that have not expired. It precedes the linking of entries.
func (q *Queue) indexStops() {
	for _, s := range q.replay.stops {
		if s.Due > q.m.now {
			q.addStop(s)
		}
	}
	q.replay.stops = nil
}
