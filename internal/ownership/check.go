package ownership

import (
	"fmt"

	"github.com/skeinmq/skein/internal/topology"
)

// checkDecision refuses what no machine decides. Decisions come from other brokers, and what follows from one is
// persisted, so its shape is checked before anything is believed.
func checkDecision(d *topology.Decision) error {
	if len(d.Closes) == 0 || len(d.Next) == 0 {
		return fmt.Errorf("%w decision %v: must close and create at least one generation", topology.ErrInvalid, d.Tx)
	}
	if d.Pages != nil || d.Pruned && (!d.NoEnds || len(d.Closes) > 1 || len(d.Next) > 1) {
		return fmt.Errorf("%w decision %v: malformed paged or pruned decision", topology.ErrInvalid, d.Tx)
	}
	for i := range d.Next {
		g := &d.Next[i]
		if len(g.Replicas) == 0 || g.Replicas[0].Ordinal != g.Leader {
			return fmt.Errorf("%w decision %v: %v has no leader among its replicas", topology.ErrInvalid, d.Tx, g.ID())
		}
		for _, id := range d.Closes {
			if g.Version <= id.Version { // O16
				return fmt.Errorf("%w decision %v: %v follows %v", topology.ErrInvalid, d.Tx, g.ID(), id)
			}
		}
	}
	for i := range d.Ends {
		e := &d.Ends[i]
		if !e.Layout.Places(e.Log.Partition) || e.Start < 0 || e.End < 0 {
			return fmt.Errorf("%w decision %v: end of log %v with layout %d", topology.ErrInvalid, d.Tx, e.Log, e.Layout)
		}
		if i > 0 && topology.CompareLogs(d.Ends[i-1].Log, e.Log) >= 0 {
			return fmt.Errorf("%w decision %v: log ends are not sorted", topology.ErrInvalid, d.Tx)
		}
	}
	return nil
}

// checkRanges refuses a decision whose generations do not cover exactly what it closes. What it closes is known.
func (m *Machine) checkRanges(d *topology.Decision) error {
	if d.Closes[0] == topology.Genesis {
		return nil
	}
	whole := m.gens[d.Closes[0]].Range
	var highest topology.Version
	for i, id := range d.Closes {
		if g := m.gens[id]; i > 0 {
			if g.Start != whole.End || i > 1 {
				return fmt.Errorf("%w decision %v: closed generations %v are not adjacent", topology.ErrInvalid, d.Tx, d.Closes)
			}
			whole.End = g.End
		}
		highest = max(highest, id.Version)
	}
	at := whole.Start
	for i := range d.Next {
		g := &d.Next[i]
		if g.Start != at || i > 0 && !whole.Contains(at) || g.Version != highest+1 && !d.Pruned {
			return fmt.Errorf("%w decision %v: %v does not follow %v", topology.ErrInvalid, d.Tx, g.ID(), d.Closes)
		}
		at = g.End
	}
	if at != whole.End || len(d.Closes) > 1 && len(d.Next) > 1 {
		return fmt.Errorf("%w decision %v: the new generations do not cover the closed range %v", topology.ErrInvalid, d.Tx, d.Closes)
	}
	return nil
}

// checkStates refuses a promise whose ends make no sense.
func checkStates(states []topology.LogState) error {
	for _, s := range states {
		if !s.Layout.Places(s.Log.Partition) || s.Start < 0 || s.End < 0 || s.HighWatermark < 0 {
			return fmt.Errorf("%w state of log %v with layout %d", topology.ErrInvalid, s.Log, s.Layout)
		}
	}
	return nil
}
