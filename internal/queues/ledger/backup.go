package ledger

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

var errState = fmt.Errorf("%w ledger: not the state of a queue in a backup", topology.ErrInvalid)

// Export returns the state for a backup, and the lowest unsettled offset. Leases and holds have ended
// in it, but keep their counts. It stays valid when the queue changes.
func (t *jobTable) Export() (_ State, lowest topology.Offset) {
	s := t.wholeState()
	s.LongestRun = longestRun{} // a Change could not keep it current
	lowest = min(s.Next, t.entries.parked.first())
	for i := range s.Runs {
		s.Runs[i].endDelivery()
		lowest = min(lowest, s.Runs[i].Offset)
	}
	return s, lowest
}

// endDelivery removes what has a meaning only in this cluster.
func (f *fields) endDelivery() {
	if f.isRunning() {
		f.State = ready
		f.Due = 0
		f.Lingers = false
	}
	f.Lease = 0
	f.Session = 0
	f.TimesOut = false
	f.Hold = ""
	f.Worker = ""
	f.Started = 0
}

// ParseState decodes a result of Export that a client has sent.
func ParseState(encoded []byte) (*State, error) {
	s := new(State)
	if json.Unmarshal(encoded, s) != nil || s.Next < 0 {
		return nil, errState
	}
	keys := map[uint64]bool{}
	// The limit keeps a few long runs from filling the memory. A run with a key has one entry, and there can
	// be more of those: a forward seek or a deletion brings back every parked key that has successors.
	var unkeyed topology.Offset
	for _, r := range s.Runs {
		if !s.mayHave(r, keys) {
			return nil, errState
		}
		if r.Key != 0 {
			continue
		}
		if r.More >= 2*topology.MaxQueueEntries-unkeyed {
			return nil, errState
		}
		unkeyed += r.More + 1
	}
	last := topology.Offset(-1)
	for _, block := range s.Parked {
		items, err := decodeBlock(block)
		if err != nil {
			return nil, errState
		}
		for _, it := range items {
			if it.offset <= last || !s.mayHave(run{Offset: it.offset, fields: it.fields}, keys) {
				return nil, errState
			}
			last = it.offset
		}
	}
	var outcomesEnd, detachedEnd topology.Offset
	for _, stored := range s.Marks {
		m := stored.mark()
		end := &outcomesEnd
		if m.kind == markDetached {
			end = &detachedEnd
		}
		if !stored.isValid() || m.from < *end {
			return nil, errState
		}
		*end = m.to
	}
	return s, nil
}

// mayHave reports whether r is valid in an exported state, given the keys of its other entries. It adds
// the key of r to those.
func (s *State) mayHave(r run, keys map[uint64]bool) bool {
	switch {
	case r.Offset < 0 || r.More < 0 || r.More >= s.Next-r.Offset:
		return false
	case !slices.Contains([]state{ready, waiting, dead, seeking}, r.State):
		return false
	case r.Batch != 0 && r.Key != 0:
		return false
	case r.Key == 0:
		return r.Behind == 0 && !r.Unchecked
	case r.Behind < 0 || r.More > 0 || keys[r.Key]:
		return false
	}
	keys[r.Key] = true
	return true
}

// Restore gives a queue a result of ParseState, unless it was reset since d.
func (m *Machine) Restore(d *Definition, s *State) error {
	q := m.queues[d.Name]
	if q == nil || q.Deleted || q.Reset != d.Reset {
		return nil
	}
	parked, err := loadParked(s.Parked)
	if err != nil {
		return errState
	}
	m.replace(q.Definition, s, parked)
	return nil
}
