package ledger

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// runsPerRecord keeps a record below 7 MiB, even if every run has a long reason and trace.
	runsPerRecord = 300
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
	// Parked has the blocks of further entries, in ascending order. Only a whole state has any.
	Parked [][]byte `json:"parked,omitempty"`

	// A change has these only if it changes them.
	OutcomesFrom *topology.Offset `json:"outcomesFrom,omitempty"`
	Marks        []storedMark     `json:"marks,omitempty"` // to be applied in this order
	LongestRun   longestRun       `json:"longestRun,omitzero"`
}

type totals struct {
	Acked  int64 `json:"acked,omitempty"`
	Dead   int64 `json:"dead,omitempty"`
	Lost   int64 `json:"lost,omitempty"`
	LostAt int64 `json:"lostAt,omitempty"` // Unix ms

	Canceled int64 `json:"canceled,omitempty"`
	Resolved int64 `json:"resolved,omitempty"`
	Replaced int64 `json:"replaced,omitempty"`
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
	Keep       bool            `json:"keep,omitempty"` // Definition replaces only the settings
	Parts      int             `json:"parts,omitempty"`
	From       topology.Offset `json:"from,omitempty"` // Next before the change
	Departures departures      `json:"departures,omitzero"`
	// Stops are not in State, because leases have no meaning in a backup or a standby.
	Stops []stop `json:"stops,omitempty"`
	State
}

func (t *jobTable) state(entries []*entry) State {
	s := State{Next: t.next, totals: t.outcomes.totals}
	for _, e := range entries {
		s.addEntry(e.offset, e.stored())
	}
	return s
}

// addEntry extends the last run, or starts another.
func (s *State) addEntry(offset topology.Offset, f fields) {
	if n := len(s.Runs) - 1; n >= 0 && s.Runs[n].Offset+s.Runs[n].More+1 == offset && s.Runs[n].fields == f {
		s.Runs[n].More++
	} else {
		s.Runs = append(s.Runs, run{Offset: offset, fields: f})
	}
}

func (t *jobTable) wholeState() State {
	s := t.state(t.entries.sorted())
	s.Parked = t.entries.parked.stored()
	t.outcomes.addAll(&s)
	return s
}

// flush writes the changes since the last record, if there are any.
func (q *Queue) flush() {
	stops := q.entries.stops.changes
	if len(q.dirty)+len(stops) == 0 && q.next == q.storedNext && !q.outcomes.isDirty() {
		return
	}
	slices.SortStableFunc(q.dirty, byOffset) // an offset's removal stays before its new entry
	change := q.state(q.dirty)
	q.outcomes.addChanges(&change)
	q.write(record{From: q.storedNext, Stops: stops, State: change})
}

// writeState writes the whole queue.
func (q *Queue) writeState() {
	q.write(record{Definition: q.Definition, Stops: q.entries.stops.stored(), State: q.wholeState()})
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
	q.entries.stops.changes = nil
	q.outcomes.changes = nil
	q.outcomes.newlyDetached = nil
	q.outcomes.fromChanged = false
	q.outcomes.longestRunChanged = false
}

func (m *Machine) snapshot() {
	m.forgetDeleted()
	for _, q := range m.sorted() {
		q.writeState()
	}
}

// touch includes e in the next record.
func (q *Queue) touch(e *entry) {
	if !e.dirty {
		e.dirty, q.dirty = true, append(q.dirty, e)
	}
}
