package ledger

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// runsPerRecord keeps a record below 7 MiB, even if every run has a long reason.
	runsPerRecord = 1000
	// blocksPerRecord makes a record of about 300 KiB, and of at most 4 MiB.
	blocksPerRecord = 256
	// marksPerRecord makes a record of less than 1 MiB.
	marksPerRecord = 16 << 10
	// repackInterval is how many entries a replay loads before it updates the parked ones.
	repackInterval = 1 << 15
)

// State is the stored state of a queue, or a change to it.
type State struct {
	Next topology.Offset `json:"next"`
	totals
	Runs []run `json:"runs,omitempty"` // in ascending order
	// Parked has the blocks of further entries, in ascending order. Only a whole state has any, and only
	// from Level6 on.
	Parked [][]byte `json:"parked,omitempty"`

	// These need Level6 too. A change has them only if it changes them.
	OutcomesFrom *topology.Offset `json:"outcomesFrom,omitempty"`
	Marks        []storedMark     `json:"marks,omitempty"` // to be applied in this order
}

type totals struct {
	Acked  int64 `json:"acked,omitempty"`
	Dead   int64 `json:"dead,omitempty"`
	Lost   int64 `json:"lost,omitempty"`
	LostAt int64 `json:"lostAt,omitempty"` // Unix ms

	Canceled int64 `json:"canceled,omitempty"`
	Resolved int64 `json:"resolved,omitempty"`
}

// run is the entries with equal fields at the offsets from Offset to Offset+More.
type run struct {
	Offset topology.Offset `json:"offset"`
	More   topology.Offset `json:"more,omitempty"`
	fields
}

// record is one atomic step of a queue. With Definition it replaces the queue, and otherwise it changes
// it. Parts records without Queue precede it with the parked entries, and with the first runs and marks
// if there are too many.
//
// Changes depend on each other, and a failover can keep a batch followed by a prefix of its
// repetition. Records are therefore numbered, and Apply skips repeats (Q1).
type record struct {
	Number     int64           `json:"number"`
	Queue      string          `json:"queue,omitempty"`
	Definition *Definition     `json:"definition,omitempty"`
	Keep       bool            `json:"keep,omitempty"` // Definition replaces only the settings; needs Level6
	Parts      int             `json:"parts,omitempty"`
	From       topology.Offset `json:"from,omitempty"` // Next before the change
	Departures departures      `json:"departures,omitzero"`
	State
}

func (q *Queue) state(entries []*entry) State {
	s := State{Next: q.next, totals: q.outcomes.totals}
	for _, e := range entries {
		if n := len(s.Runs) - 1; n >= 0 && s.Runs[n].Offset+s.Runs[n].More+1 == e.offset && s.Runs[n].fields == e.fields {
			s.Runs[n].More++
		} else {
			s.Runs = append(s.Runs, run{Offset: e.offset, fields: e.fields})
		}
	}
	return s
}

func (q *Queue) wholeState() State {
	s := q.state(q.entries.sorted())
	s.Parked = q.entries.parked.stored()
	q.outcomes.addAll(&s)
	return s
}

// flush writes the changes since the last record, if there are any.
func (q *Queue) flush() {
	if len(q.dirty) == 0 && q.next == q.storedNext && !q.outcomes.isDirty() {
		return
	}
	slices.SortStableFunc(q.dirty, byOffset) // an offset's removal stays before its new entry
	change := q.state(q.dirty)
	q.outcomes.addChanges(&change)
	q.write(record{From: q.storedNext, State: change})
}

// writeState writes the whole queue.
func (q *Queue) writeState() {
	q.write(record{Definition: q.Definition, State: q.wholeState()})
}

// writeDefinition writes a change of the settings, without repeating parked entries.
func (q *Queue) writeDefinition() {
	if len(q.entries.parked.blocks) == 0 {
		q.writeState()
		return
	}
	q.flush()
	q.write(record{Definition: q.Definition, Keep: true, From: q.next, State: q.state(nil)})
}

func (q *Queue) write(r record) {
	writePart := func(s State) {
		q.m.number++
		q.m.log.Add(&record{Number: q.m.number, State: s})
		r.Parts++
	}
	for blocks := range slices.Chunk(r.Parked, blocksPerRecord) {
		writePart(State{Parked: blocks})
	}
	r.Parked = nil
	for len(r.Runs) > runsPerRecord {
		writePart(State{Runs: r.Runs[:runsPerRecord]})
		r.Runs = r.Runs[runsPerRecord:]
	}
	for len(r.Marks) > marksPerRecord {
		writePart(State{Marks: r.Marks[:marksPerRecord]})
		r.Marks = r.Marks[marksPerRecord:]
	}
	q.m.number++
	r.Number, r.Queue = q.m.number, q.Name
	r.Departures = q.departures
	q.m.log.Add(&r)
	q.departures.Before = q.departures.After
	for _, e := range q.dirty {
		e.dirty = false
	}
	q.dirty = emptied(q.dirty)
	q.storedNext = q.next
	q.outcomes.changes = nil
	q.outcomes.newlyDetached = nil
	q.outcomes.fromChanged = false
}

func (m *Machine) snapshot() {
	for _, q := range m.sorted() {
		if q.Deleted && m.now-q.Revision > deletionMemory.Milliseconds() && len(m.queues) > 1 {
			delete(m.queues, q.Name)
		} else {
			q.writeState()
		}
	}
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
	case r.Departures.Before > q.departures.After: // records were lost in which jobs left their lanes
		r.Next = min(q.firstHead(), r.From)
		q.rewound = true
		q.load(&r.State)
	case r.From == q.next:
		q.load(&r.State)
	default: // records were lost (P4), so nothing from next on is known to be settled
		r.Next, q.rewound = min(q.next, r.From), true
		q.load(&r.State)
	}
	q.departures = departures{Before: r.Departures.After, After: r.Departures.After}
	return nil
}

// install replaces a queue. Its entries are not linked yet.
func (m *Machine) install(d *Definition, s *State, parked parkedSet) *Queue {
	q := &Queue{Definition: d, m: m, chains: newKeyChains()}
	q.entries = entrySet{active: map[topology.Offset]*entry{}, parked: parked, holds: map[string][]*entry{}, timers: &m.timers}
	q.alarm.queue = q
	q.load(s)
	m.queues[d.Name] = q
	return q
}

// load applies a stored change. An entry replaces any other of its key, whose removal may have been lost
// (Q1). That one would count too few later records, and so skip the last of them.
func (q *Queue) load(s *State) {
	q.next, q.storedNext, q.outcomes.totals = s.Next, s.Next, s.totals
	q.outcomes.load(s)
	if q.replaced == nil {
		q.replaced = map[topology.Offset]bool{}
	}
	for _, r := range s.Runs {
		for offset := r.Offset; offset <= r.Offset+r.More; offset++ {
			if q.replacesKey(r.Key, offset) {
				q.outcomes.raise(offset) // the lost records may have had marks
			}
			for _, old := range []*entry{q.entries.active[offset], q.chains.heads[r.Key]} {
				if old != nil {
					delete(q.entries.active, old.offset)
					delete(q.chains.heads, old.Key)
				}
			}
			q.replaced[offset] = true
			if old, ok := q.entries.parked.keys[r.Key]; ok {
				q.replaced[old.offset] = true
			}
			if r.State != settled {
				q.entries.active[offset] = &entry{fields: r.fields, queue: q, offset: offset}
			}
			if r.Key != 0 {
				q.chains.heads[r.Key] = q.entries.active[offset]
			}
		}
	}
	if len(q.replaced) >= repackInterval {
		q.repack()
	}
}

// replacesKey reports whether an entry that is being loaded takes its key from another one.
func (q *Queue) replacesKey(key uint64, offset topology.Offset) bool {
	if e := q.chains.heads[key]; e != nil {
		return e.offset != offset
	}
	parked, ok := q.entries.parked.keys[key]
	return ok && parked.offset != offset && !q.replaced[parked.offset]
}

// repack removes the parked entries that load has replaced, and parks those that it has added. Doing so
// for each change would encode a block for each.
func (q *Queue) repack() {
	q.entries.parked.take(slices.Sorted(maps.Keys(q.replaced))...)
	q.replaced = nil
	if !q.m.mayPark() {
		return
	}
	candidates := slices.DeleteFunc(q.entries.sorted(), func(e *entry) bool { return e.State != waiting })
	var items []item
	for _, e := range candidates[min(len(candidates), maxUnparked):] {
		delete(q.entries.active, e.offset)
		delete(q.chains.heads, e.Key)
		items = append(items, item{e.offset, e.fields})
	}
	q.entries.parked.add(items)
}

// touch includes e in the next record.
func (q *Queue) touch(e *entry) {
	if !e.dirty {
		e.dirty, q.dirty = true, append(q.dirty, e)
	}
}

// index links the entries of a queue that was loaded. After lost records, it drops those that the scan
// will find again.
func (q *Queue) index() {
	q.repack()
	q.entries.parked.truncate(q.next)
	q.reattachUnreached()
	q.parkedShare.granted = q.entries.parked.bytes() // by the previous leader
	q.outcomeShare.granted = q.outcomes.bytes()
	q.chains = newKeyChains()
	for _, e := range q.entries.sorted() {
		if e.offset < q.next {
			q.activate(e)
			continue
		}
		q.rewound = true
		delete(q.entries.active, e.offset)
	}
	q.adopt(q.Definition)
	q.unblockLanes()
}
