package subjects

import (
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Machine orders the changes of a registry. It implements statelog.Machine.
type Machine struct {
	journal   *journal.Journal
	pageBytes int64
	state     *State
	// history leads from an empty State to state. It mirrors the log: a snapshot, and the changes
	// since. A position in it is the ID of a change, or "" before the first change of a registry.
	history  []Change
	position map[string]int // the index in history after each ID
}

// NewMachine returns a Machine without state, which takes no snapshot of a log below minLogBytes.
func NewMachine(minLogBytes int) *Machine {
	m := &Machine{pageBytes: pageBytes, state: newState(), position: map[string]int{}}
	m.journal = journal.New(minLogBytes, m.snapshot)
	return m
}

// Journal implements statelog.Machine.
func (m *Machine) Journal() *journal.Journal { return m.journal }

// Apply implements statelog.Machine. It skips the repetitions that a failed append leaves.
func (m *Machine) Apply(record []byte) error {
	var c Change
	if err := m.journal.Decode(record, &c); err != nil {
		return fmt.Errorf("decode a change of the schema registry: %w", err)
	}
	if _, repeated := m.position[c.ID]; !repeated {
		m.state.apply(c)
		m.record(c)
	}
	return nil
}

// Start implements statelog.Machine.
func (m *Machine) Start(time.Time) {}

// NextTick implements statelog.Machine. The registry has no timers.
func (m *Machine) NextTick() time.Time { return time.Time{} }

// Tick implements statelog.Machine.
func (m *Machine) Tick(time.Time) {}

// Bytes returns the size of the state, as counted toward MaxBytes.
func (m *Machine) Bytes() int { return int(m.state.bytes) }

// Close implements statelog.Machine.
func (m *Machine) Close(err error) { m.journal.Abort(err) }

func (m *Machine) record(c Change) {
	m.history = append(m.history, c)
	m.position[c.ID] = len(m.history)
}

func (m *Machine) head() string {
	if len(m.history) == 0 {
		return ""
	}
	return m.history[len(m.history)-1].ID
}

func (m *Machine) snapshot() {
	head := m.head()
	m.history, m.position = nil, map[string]int{}
	for i, c := range split(m.state.Export(), m.pageBytes) {
		c.ID = fmt.Sprintf("%s/%d", head, i)
		m.record(c)
		m.journal.Add(c)
	}
}

// Proposal is a change, and the position of the State that it was derived from.
type Proposal struct {
	Base   string `json:"base"`
	Change Change `json:"change"`
	// Reads names the subjects and contexts whose versions and settings the proposer has relied on,
	// beyond what State.rebase checks again. Without it, any later change conflicts.
	Reads []string `json:"reads,omitempty"`
}

// Verdict is the outcome of a Proposal.
type Verdict string

// Verdicts.
const (
	Committed Verdict = "committed"
	// Stale means that a conflicting change came first. Only if the proposal has Reads can another
	// attempt of it still be committed.
	Stale Verdict = "stale"
	// Forgotten is like Stale, except that an earlier attempt may be part of a snapshot.
	Forgotten Verdict = "forgotten"
)

// Commit applies a change unless a conflicting one has followed its base (G1). It can be repeated.
func (m *Machine) Commit(p Proposal, reply journal.Reply[Verdict]) {
	verdict := Committed
	switch {
	case m.position[p.Change.ID] > 0:
	case p.Base == m.head(), m.rebase(&p):
		m.state.apply(p.Change)
		m.record(p.Change)
		m.journal.Add(p.Change)
	case m.position[p.Base] > 0:
		verdict = Stale
	default:
		verdict = Forgotten
	}
	journal.Hold(m.journal, reply)(verdict, nil)
}

// rebase derives the change of p from the latest state, unless something that it reads has changed.
func (m *Machine) rebase(p *Proposal) bool {
	from, known := m.position[p.Base]
	if !known || len(p.Reads) == 0 {
		return false
	}
	for _, c := range m.history[from:] {
		if slices.ContainsFunc(p.Reads, c.touches) {
			return false
		}
	}
	c, err := m.state.rebase(p.Change)
	c.ID = p.Change.ID
	p.Change = c
	return err == nil && !c.IsZero()
}

// Page is a part of a Machine's history.
type Page struct {
	Reset   bool     `json:"reset,omitempty"` // the changes apply to an empty State
	Changes []Change `json:"changes,omitempty"`
	More    bool     `json:"more,omitempty"`
}

// Since returns the changes after a position, or from the beginning if it is unknown.
func (m *Machine) Since(position string, reply journal.Reply[Page]) {
	from, known := m.position[position]
	to := from
	for size := int64(0); to < len(m.history) && size < m.pageBytes; to++ {
		size += m.history[to].bytes()
	}
	journal.Hold(m.journal, reply)(Page{Reset: !known && position != "", Changes: m.history[from:to:to], More: to < len(m.history)}, nil)
}

// Copy follows a Machine. The zero value is ready for use.
type Copy struct {
	position string
	state    *State
	shared   bool // Add has returned state, so it must not change
}

// Position returns the argument for the next call of Machine.Since.
func (c *Copy) Position() string { return c.position }

// Add applies a page. After the last one it returns the current State, which will not change.
func (c *Copy) Add(p Page) *State {
	if p.Reset || c.state == nil {
		*c = Copy{state: newState()}
	}
	for _, change := range p.Changes {
		if c.shared {
			c.state, c.shared = c.state.clone(), false
		}
		c.state.apply(change)
		c.position = change.ID
	}
	if p.More {
		return nil
	}
	c.shared = true
	return c.state
}
