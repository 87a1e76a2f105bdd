package history

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DropEnds replaces the i-th decision with a copy that has no log ends, and returns the copy.
func (h *History) DropEnds(i int) *topology.Decision {
	d := *h.order[i]
	d.Ends, d.NoEnds = nil, true
	h.order[i] = &d
	h.index(&d)
	return &d
}

// Merge replaces the i-th decision and its parent with one that skips the generation between them,
// and returns it. Both must have changed only the leader.
//
//	v3 -> v4 -> v5    becomes    v3 -> v5
//
// The history remains a chain from genesis, so an empty or outdated broker learns it as usual. Every
// range and replica set that ever existed remains in it, so repair still finds all former replicas.
// Dropping the oldest decisions instead would lose both properties.
func (h *History) Merge(i int) *topology.Decision {
	skipped := h.order[i].Closes[0]
	parent, merged := h.createdBy[skipped], h.DropEnds(i)
	merged.Closes, merged.Pruned = parent.Closes, true
	h.index(merged)
	h.order = slices.DeleteFunc(h.order, func(d *topology.Decision) bool { return d == parent })
	h.remove(skipped)
	return merged
}

func (h *History) remove(id topology.GenerationID) {
	delete(h.closedBy, id)
	delete(h.createdBy, id)
	delete(h.gens, id)
}

// Pruned reports whether a generation was removed from this history.
func (h *History) Pruned(id topology.GenerationID) bool {
	if h.gens[id] != nil || id == topology.Genesis {
		return false
	}
	_, highest := h.Versions(token.Range{Start: id.Start, End: id.Start + 1})
	return highest > id.Version
}

// Reached reports whether this history has each of the generations, or has pruned it.
func (h *History) Reached(ids ...topology.GenerationID) bool {
	return !slices.ContainsFunc(ids, func(id topology.GenerationID) bool { return h.gens[id] == nil && !h.Pruned(id) })
}

// Attach fits a peer's merged or folded decision to this history, which may already have some of the
// generations that it skips or creates. The decision then creates only the missing ones, and closes
// what is open in their ranges. Attach does nothing if none is missing, or a parent is.
//
// Those open generations cover exactly the ranges of the missing ones. If the peer has closed a
// generation, it has later ones for all its tokens, and this history has none of those.
func (h *History) Attach(d *topology.Decision) {
	if !d.Pruned || !h.Reached(d.Closes...) {
		return
	}
	missing := slices.DeleteFunc(slices.Clone(d.Next), func(g topology.Generation) bool { return h.Reached(g.ID()) })
	if len(missing) == 0 {
		return
	}
	if len(missing) < len(d.Next) {
		d.Next = missing
		d.Tx = missing[0].Tx
	}
	d.Closes = nil
	for _, g := range h.open {
		if AnyOverlaps(missing, g.Range) {
			d.Closes = append(d.Closes, g.ID())
		}
	}
	if IsFolded(d) { // a recovery may have assumed ends for a single range (O17)
		d.Ends, d.NoEnds = nil, true
	}
}
