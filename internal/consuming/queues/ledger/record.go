package ledger

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// runsPerRecord keeps a record below 7 MiB, even if every run has a long reason.
const runsPerRecord = 1000

// State is the stored state of a queue, or a change to it.
type State struct {
	Next topology.Offset `json:"next"`
	totals
	Runs []run `json:"runs,omitempty"` // in ascending order
}

type totals struct {
	Acked int64 `json:"acked,omitempty"`
	Dead  int64 `json:"dead,omitempty"`
	Lost  int64 `json:"lost,omitempty"`
}

// run is the entries with equal fields at the offsets from Offset to Offset+More.
type run struct {
	Offset topology.Offset `json:"offset"`
	More   topology.Offset `json:"more,omitempty"`
	fields
}

// record is one atomic step of a queue. With Definition it replaces the queue, and otherwise it changes
// it. If the step has too many runs, Parts records without Queue precede it with the first ones.
//
// Changes depend on each other, and a failover can keep a batch followed by a prefix of its
// repetition. Records are therefore numbered, and Apply skips repeats (Q1).
type record struct {
	Number     int64           `json:"number"`
	Queue      string          `json:"queue,omitempty"`
	Definition *Definition     `json:"definition,omitempty"`
	Parts      int             `json:"parts,omitempty"`
	From       topology.Offset `json:"from,omitempty"` // Next before the change
	State
}

func (q *Queue) state(entries []*entry) State {
	s := State{Next: q.next, totals: q.totals}
	for _, e := range entries {
		if n := len(s.Runs) - 1; n >= 0 && s.Runs[n].Offset+s.Runs[n].More+1 == e.offset && s.Runs[n].fields == e.fields {
			s.Runs[n].More++
		} else {
			s.Runs = append(s.Runs, run{Offset: e.offset, fields: e.fields})
		}
	}
	return s
}

// Export returns the state for a backup, and the lowest unsettled offset. Leases and holds have ended
// in it, but keep their counts.
func (q *Queue) Export() (_ State, lowest topology.Offset) {
	s := q.state(q.sortedEntries())
	lowest = s.Next
	for i := range s.Runs {
		f := &s.Runs[i].fields
		if f.Lease, f.Session, f.Hold = 0, 0, ""; f.State == leased || f.State == held {
			f.State, f.Due = ready, 0
		}
		lowest = min(lowest, s.Runs[i].Offset)
	}
	return s, lowest
}

// ParseState decodes a result of Export that a client has sent.
func ParseState(encoded []byte) (*State, error) {
	s, entries, keys := new(State), topology.Offset(0), map[uint64]bool{}
	valid := json.Unmarshal(encoded, s) == nil && s.Next >= 0
	for _, r := range s.Runs {
		entries += r.More + 1
		valid = valid && r.Offset >= 0 && r.More >= 0 && r.More < s.Next-r.Offset && entries > 0 && entries <= 2*topology.MaxQueueEntries &&
			r.Behind >= 0 && (r.Key != 0 || r.Behind == 0) && slices.Contains([]state{ready, waiting, dead, seeking}, r.State) &&
			(r.Key == 0 || r.More == 0 && !keys[r.Key])
		keys[r.Key] = true
	}
	if !valid {
		return nil, fmt.Errorf("%w ledger: not the state of a queue in a backup", topology.ErrInvalid)
	}
	return s, nil
}

// flush writes the changes since the last record, if there are any.
func (q *Queue) flush() {
	if len(q.dirty) > 0 || q.next != q.storedNext {
		slices.SortStableFunc(q.dirty, byOffset) // an offset's removal stays before its new entry
		q.write(record{From: q.storedNext, State: q.state(q.dirty)})
	}
}

// writeState writes the whole queue.
func (q *Queue) writeState() {
	q.write(record{Definition: q.Definition, State: q.state(q.sortedEntries())})
}

func (q *Queue) write(r record) {
	for ; len(r.Runs) > runsPerRecord; r.Runs, r.Parts = r.Runs[runsPerRecord:], r.Parts+1 {
		q.m.number++
		q.m.log.Add(&record{Number: q.m.number, State: State{Runs: r.Runs[:runsPerRecord]}})
	}
	q.m.number++
	r.Number, r.Queue = q.m.number, q.Name
	q.m.log.Add(&r)
	for _, e := range q.dirty {
		e.dirty = false
	}
	q.dirty, q.storedNext = nil, q.next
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
		m.parts = append(m.parts, r.Runs)
		return nil
	}
	parts, q := m.parts, m.queues[r.Queue]
	if m.parts = nil; len(parts) < r.Parts {
		return nil // as if all of the step were lost
	}
	r.Runs = slices.Concat(append(parts[len(parts)-r.Parts:], r.Runs)...)
	switch {
	case r.Definition != nil:
		m.install(r.Definition, &r.State)
	case q == nil: // the log starts just before a snapshot
	case r.From == q.next:
		q.load(&r.State)
	default: // records were lost (P4), so nothing from next on is known to be settled
		r.Next, q.rewound = min(q.next, r.From), true
		q.load(&r.State)
	}
	return nil
}

// install replaces a queue. Its entries are not linked yet.
func (m *Machine) install(d *Definition, s *State) *Queue {
	q := &Queue{Definition: d, m: m, entries: map[topology.Offset]*entry{}, keys: map[uint64]*entry{}}
	q.load(s)
	m.queues[d.Name] = q
	return q
}

// load applies a stored change. An entry replaces any other of its key, whose removal may have been lost
// (Q1). That one would count too few later records, and so skip the last of them.
func (q *Queue) load(s *State) {
	q.next, q.storedNext, q.totals = s.Next, s.Next, s.totals
	for _, r := range s.Runs {
		for offset := r.Offset; offset <= r.Offset+r.More; offset++ {
			for _, old := range []*entry{q.entries[offset], q.keys[r.Key]} {
				if old != nil {
					delete(q.entries, old.offset)
					delete(q.keys, old.Key)
				}
			}
			if r.State != settled {
				q.entries[offset] = &entry{fields: r.fields, queue: q, offset: offset}
			}
			if r.Key != 0 {
				q.keys[r.Key] = q.entries[offset]
			}
		}
	}
}
