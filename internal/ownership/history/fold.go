package history

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Merging skips only leader changes, so splits, joins and replica changes would accumulate with
// every scaling. Folding replaces a run of consecutive decisions, of any ranges, with their net effect:
//
//	[A,C) v4 -+-> [A,B) v5 -+-> [A,C) v6 -+-> [A,D) v7                [A,C) v4 -+-> [A,D) v7
//	          +-> [B,C) v5 -+             +-> [D,C) v7     becomes              +-> [D,C) v7
//
// Invariants:
//   - The history remains a graph from genesis with parents first. The run is consecutive, so no other
//     decision lies between two of its members.
//   - For each token and broker, the latest generation that names the broker remains. Repair therefore
//     still finds all former replicas (P6).
//
// Brokers fold different runs, and need not agree on them: Attach fits a peer's fold to any history.
// Replacing the oldest decisions with a new genesis would be simpler, but a single decision that
// must stay, such as one that names a removed broker, would then keep all later ones.

const (
	// maxFoldedRanges is the size of the largest ring whose history is folded. In a larger one, no fold
	// could cover all ranges, and partial folds would only keep leader changes from being merged.
	maxFoldedRanges = 96

	// A decision is stored as one value. The other two sizes are upper bounds of JSON encodings.
	maxFoldBytes    = 80 << 10
	generationBytes = 700 // without the reason
	idBytes         = 64
)

// IsFolded reports whether d stands for decisions of several ranges. Such a decision has no log ends,
// and says nothing about the order of the generations that it closes or creates.
func IsFolded(d *topology.Decision) bool {
	return d.Pruned && (len(d.Closes) > 1 || len(d.Next) > 1)
}

// Fold is a run of consecutive decisions, and the one that replaces them.
type Fold struct {
	Decision topology.Decision
	Replaced []*topology.Decision
	Skipped  []topology.GenerationID // created and closed within the run
}

// Fold replaces the runs of decisions for which mayFold is true, and returns the folds.
func (h *History) Fold(mayFold func(*topology.Decision) bool) []*Fold {
	if len(h.open) > maxFoldedRanges {
		return nil
	}
	folds := h.findFolds(mayFold)
	for _, f := range folds {
		first := slices.Index(h.order, f.Replaced[0])
		h.order = slices.Replace(h.order, first, first+len(f.Replaced), &f.Decision)
		h.index(&f.Decision)
		for _, id := range f.Skipped {
			h.remove(id)
		}
	}
	return folds
}

// findFolds returns the longest runs that skip at least one generation.
func (h *History) findFolds(mayFold func(*topology.Decision) bool) []*Fold {
	kept := h.latestToName()
	var folds []*Fold
	var run *Fold
	for _, d := range h.order {
		if !mayFold(d) {
			run = nil
			continue
		}
		if run == nil || !run.canAdd(d, kept) {
			run = &Fold{}
			folds = append(folds, run)
		}
		run.add(d)
	}
	return slices.DeleteFunc(folds, func(f *Fold) bool { return len(f.Skipped) == 0 })
}

// latestToName returns the generations that are the latest to name some broker for some token.
func (h *History) latestToName() map[topology.GenerationID]bool {
	latest := map[topology.GenerationID]bool{}
	namedLater := map[topology.Ordinal][]token.Range{}
	for _, d := range slices.Backward(h.order) {
		for _, g := range d.Next {
			for _, r := range g.Replicas {
				ranges := namedLater[r.Ordinal]
				if slices.Contains(ranges, g.Range) {
					continue
				}
				if !Covers(ranges, g.Range) {
					latest[g.ID()] = true
				}
				namedLater[r.Ordinal] = append(ranges, g.Range)
			}
		}
	}
	return latest
}

// canAdd reports whether the run can grow by d without skipping a kept generation or getting too large.
func (f *Fold) canAdd(d *topology.Decision, kept map[topology.GenerationID]bool) bool {
	size := idBytes * (len(f.Decision.Closes) + len(d.Closes))
	for _, g := range slices.Concat(f.Decision.Next, d.Next) {
		if !slices.Contains(d.Closes, g.ID()) {
			size += generationBytes + len(g.Reason)
		} else if kept[g.ID()] {
			return false
		}
	}
	return size <= maxFoldBytes
}

// add extends the run by the decision that follows it.
func (f *Fold) add(d *topology.Decision) {
	closes := f.Decision.Closes
	next := f.Decision.Next
	for _, id := range d.Closes {
		i := slices.IndexFunc(next, func(g topology.Generation) bool { return g.ID() == id })
		if i < 0 {
			closes = append(closes, id)
			continue
		}
		next = slices.Delete(next, i, i+1)
		f.Skipped = append(f.Skipped, id)
	}
	next = append(next, d.Next...)
	slices.SortFunc(closes, CompareIDs)
	slices.SortFunc(next, func(a, b topology.Generation) int { return CompareIDs(a.ID(), b.ID()) })

	f.Replaced = append(f.Replaced, d)
	f.Decision = topology.Decision{
		Closes: closes, Next: next, Ballot: d.Ballot, Tx: next[0].Tx, Cluster: d.Cluster, NoEnds: true, Pruned: true,
	}
}
