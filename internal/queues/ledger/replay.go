package ledger

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// replay fills a jobTable from stored records. Its entries are not linked until Queue.index.
type replay struct {
	*jobTable
	rewound  bool                     // records were lost
	replaced map[topology.Offset]bool // loaded since repack
	stops    map[Ref]stop
}

// Apply implements statelog.Machine.
func (m *Machine) Apply(encoded []byte) error {
	var r record
	if err := m.log.Decode(encoded, &r); err != nil {
		return fmt.Errorf("decode ledger record: %w", err)
	}
	if r.Number <= m.number {
		return nil
	}
	if r.Number != m.number+1 {
		m.parts = nil // their step was never completed
	}
	if m.number = r.Number; r.Queue == "" {
		m.parts = append(m.parts, r.State)
		return nil
	}
	parts, q := m.parts, m.queues[r.Queue]
	if m.parts = nil; len(parts) < r.Parts {
		return nil // as if all of the step were lost
	}
	var runs []run
	var marks []storedMark
	for _, part := range parts[len(parts)-r.Parts:] {
		runs = append(runs, part.Runs...)
		marks = append(marks, part.Marks...)
		r.Parked = append(r.Parked, part.Parked...)
	}
	if len(marks) > 0 {
		r.Marks = append(marks, r.Marks...)
	}
	if len(runs) > 0 {
		r.Runs = append(runs, r.Runs...)
	}
	ackedAt := m.log.ReplayedAt
	if q != nil && q.outcomes.totals.Acked == r.Acked {
		ackedAt = q.outcomes.ackedAt
	}
	if r.Keep && q != nil && q.Reset == r.Definition.Reset { // otherwise a reset was lost, which the audit repeats
		q.Definition = r.Definition
	}
	switch {
	case r.Definition != nil && !r.Keep:
		parked, err := loadParked(r.Parked)
		if err != nil {
			return fmt.Errorf("decode ledger record: %w", err)
		}
		q = m.install(r.Definition, &r.State, parked)
	case q == nil: // the log starts just before a snapshot
		return nil
	case r.Departures.Before > q.departures.After: // records were lost in which chains ended, or jobs left lanes or formed batches
		q.replay.loadAfterLoss(&r, q.firstHead())
	case r.From == q.next:
		q.replay.load(&r.State)
	default: // records were lost (P4), so nothing from next on is known to be settled
		q.replay.loadAfterLoss(&r, q.next)
	}
	q.replay.loadStops(r.Stops)
	q.outcomes.ackedAt = ackedAt
	q.departures = departures{Before: r.Departures.After, After: r.Departures.After}
	return nil
}

// install replaces a queue. Its entries are not linked yet.
func (m *Machine) install(d *Definition, s *State, parked parkedSet) *Queue {
	q := &Queue{m: m, jobTable: jobTable{Definition: d, now: &m.now, chains: newKeyChains()}}
	q.capacity = capacity{m: m, jobs: &q.jobTable, survey: &q.survey}
	q.replay = replay{jobTable: &q.jobTable}
	q.entries = entrySet{active: map[topology.Offset]*entry{}, parked: parked, holds: map[string][]*entry{}, timers: &m.timers}
	q.entries.alarm.queue = q
	q.outcomes.endings = endings{queue: d.Name, notify: m.cfg.OnEnd}
	q.replay.load(s)
	m.queues[d.Name] = q
	return q
}

// load applies a stored change. An entry replaces any other of its key, whose removal may have been lost
// (Q1). That one would count too few later records, and so skip the last of them.
func (rp *replay) load(s *State) {
	rp.next = s.Next
	rp.outcomes.totals = s.totals
	rp.outcomes.load(s)
	if rp.replaced == nil {
		rp.replaced = map[topology.Offset]bool{}
	}
	for _, r := range s.Runs {
		for offset := r.Offset; offset <= r.Offset+r.More; offset++ {
			if rp.replacesKey(r.Key, offset) {
				rp.outcomes.raise(offset) // the lost records may have had marks
			}
			for _, old := range []*entry{rp.entries.active[offset], rp.chains.heads[r.Key]} {
				if old != nil {
					delete(rp.entries.active, old.offset)
					delete(rp.chains.heads, old.Key)
				}
			}
			rp.replaced[offset] = true
			if old, ok := rp.entries.parked.keys[r.Key]; ok {
				rp.replaced[old.offset] = true
			}
			if r.State != settled {
				rp.entries.active[offset] = &entry{fields: r.fields, offset: offset}
			}
			if r.Key != 0 {
				rp.chains.heads[r.Key] = rp.entries.active[offset]
			}
		}
	}
	if len(rp.replaced) >= repackInterval {
		rp.repack()
	}
}

// loadAfterLoss applies a change that follows lost records. The scan goes back to next, or further.
func (rp *replay) loadAfterLoss(r *record, next topology.Offset) {
	if r.From < rp.next { // a reset was lost, and no later record removes the entries that it dropped
		rp.repack()
		rp.entries.parked.truncate(r.From)
		maps.DeleteFunc(rp.entries.active, func(offset topology.Offset, _ *entry) bool { return offset >= r.From })
		maps.DeleteFunc(rp.chains.heads, func(_ uint64, e *entry) bool { return e.offset >= r.From })
	}
	r.Next = min(next, r.From)
	rp.rewound = true
	rp.load(&r.State)
}

// replacesKey reports whether an entry that is being loaded takes its key from another one.
func (rp *replay) replacesKey(key uint64, offset topology.Offset) bool {
	if e := rp.chains.heads[key]; e != nil {
		return e.offset != offset
	}
	parked, ok := rp.entries.parked.keys[key]
	return ok && parked.offset != offset && !rp.replaced[parked.offset]
}

// repack removes the parked entries that load has replaced, and parks those that it has added. Doing so
// for each change would encode a block for each.
func (rp *replay) repack() {
	rp.entries.parked.take(slices.Sorted(maps.Keys(rp.replaced))...)
	rp.replaced = nil
	candidates := slices.DeleteFunc(rp.entries.sorted(), func(e *entry) bool { return e.State != waiting || e.Batch != 0 || e.Unchecked })
	var items []item
	for _, e := range candidates[min(len(candidates), maxUnparked):] {
		delete(rp.entries.active, e.offset)
		delete(rp.chains.heads, e.Key)
		items = append(items, item{e.offset, e.fields})
	}
	rp.entries.parked.add(items)
}

// index links the entries of a queue that was loaded. After lost records, it drops those that the scan
// will find again.
func (q *Queue) index() {
	q.storedNext = q.next
	q.replay.repack()
	q.entries.parked.truncate(q.next)
	q.outcomes.reattachUnreached(q.next)
	q.capacity.inherit()
	q.chains = newKeyChains()
	q.indexStops()
	for _, e := range q.entries.sorted() {
		if e.offset < q.next {
			e.queue = q
			q.activate(e)
			continue
		}
		q.replay.rewound = true
		delete(q.entries.active, e.offset)
	}
	q.adopt(q.Definition)
	q.unblockLanes()
}
