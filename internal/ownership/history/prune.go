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
	delete(h.closedBy, skipped)
	delete(h.createdBy, skipped)
	delete(h.gens, skipped)
	return merged
}

// Pruned reports whether a generation was removed from this history.
func (h *History) Pruned(id topology.GenerationID) bool {
	if h.gens[id] != nil || id == topology.Genesis {
		return false
	}
	_, highest := h.Versions(token.Range{Start: id.Start, End: id.Start + 1})
	return highest > id.Version
}

// Attach fits a peer's merged decision to this history. If it skips a generation that is open here,
// it closes that one.
func (h *History) Attach(d *topology.Decision) {
	from := d.Closes[0]
	for _, id := range h.openIDs {
		if d.Pruned && id.Start == from.Start && from.Version < id.Version && id.Version < d.Next[0].Version {
			d.Closes = []topology.GenerationID{id}
		}
	}
}
