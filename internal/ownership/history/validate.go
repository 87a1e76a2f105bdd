package history

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Validate rejects a malformed decision. Decisions come from peers and their consequences are
// persisted, so this check precedes any other use.
func Validate(d *topology.Decision) error {
	if len(d.Closes) == 0 || len(d.Next) == 0 {
		return fmt.Errorf("%w decision %v: must close and create at least one generation", topology.ErrInvalid, d.Tx)
	}
	foldedWithEnds := IsFolded(d) && (!d.NoEnds || len(d.Ends) > 0)
	if d.Pages != nil || foldedWithEnds {
		return fmt.Errorf("%w decision %v: malformed paged or pruned decision", topology.ErrInvalid, d.Tx)
	}
	for i := range d.Next {
		g := &d.Next[i]
		if len(g.Replicas) == 0 || g.Replicas[0].Ordinal != g.Leader {
			return fmt.Errorf("%w decision %v: %v has no leader among its replicas", topology.ErrInvalid, d.Tx, g.ID())
		}
		if IsFolded(d) {
			continue // ValidateRanges compares the versions of the generations that overlap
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

// ValidateRanges checks that d's successors exactly cover the known generations that it closes.
func (h *History) ValidateRanges(d *topology.Decision) error {
	if IsFolded(d) {
		return h.validateFolded(d)
	}
	if d.Closes[0] == topology.Genesis {
		return nil
	}
	closed := h.gens[d.Closes[0]].Range
	var highest topology.Version
	for i, id := range d.Closes {
		if g := h.gens[id]; i > 0 {
			if g.Start != closed.End || i > 1 {
				return fmt.Errorf("%w decision %v: closed generations %v are not adjacent", topology.ErrInvalid, d.Tx, d.Closes)
			}
			closed.End = g.End
		}
		highest = max(highest, id.Version)
	}
	at := closed.Start
	for i := range d.Next {
		g := &d.Next[i]
		if g.Start != at || i > 0 && !closed.Contains(at) || g.Version != highest+1 && !d.Pruned {
			return fmt.Errorf("%w decision %v: %v does not follow %v", topology.ErrInvalid, d.Tx, g.ID(), d.Closes)
		}
		at = g.End
	}
	if at != closed.End || len(d.Closes) > 1 && len(d.Next) > 1 {
		return fmt.Errorf("%w decision %v: the new generations do not cover the closed range %v", topology.ErrInvalid, d.Tx, d.Closes)
	}
	return nil
}

// validateFolded is ValidateRanges for a folded decision, whose ranges need not be adjacent. Attach has
// made it close every open generation that overlaps a successor.
func (h *History) validateFolded(d *topology.Decision) error {
	var created []token.Range
	for i, g := range d.Next {
		if AnyOverlaps(d.Next[:i], g.Range) {
			return fmt.Errorf("%w decision %v: %v overlaps another new generation", topology.ErrInvalid, d.Tx, g.ID())
		}
		created = append(created, g.Range)
	}
	for _, id := range d.Closes {
		closed := h.gens[id]
		if closed == nil || !Covers(created, closed.Range) {
			return fmt.Errorf("%w decision %v: the new generations do not cover %v", topology.ErrInvalid, d.Tx, id)
		}
		isNoLater := func(g topology.Generation) bool { return Overlap(g.Range, closed.Range) && g.Version <= id.Version }
		if slices.ContainsFunc(d.Next, isNoLater) { // O16
			return fmt.Errorf("%w decision %v: a new generation does not follow %v", topology.ErrInvalid, d.Tx, id)
		}
	}
	return nil
}
