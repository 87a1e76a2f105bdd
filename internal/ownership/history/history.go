// Package history indexes the committed decisions that a broker knows (O13). It holds them in
// memory only; package ownership decides what enters it and persists the changes.
//
// Invariants:
//   - A decision comes after those that created the generations it closes. Once genesis is known,
//     the open generations therefore cover the ring exactly.
//   - At most one decision closes a generation.
//   - Decisions and generations are immutable. DropEnds, Merge and Fold substitute copies.
//
// Callers must not modify what a History returns, and its slices are valid until the next change.
package history

import (
	"cmp"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// History is the graph of generations and decisions. It is not safe for concurrent use.
type History struct {
	cluster   uuid.UUID
	order     []*topology.Decision
	closedBy  map[topology.GenerationID]*topology.Decision
	createdBy map[topology.GenerationID]*topology.Decision
	gens      map[topology.GenerationID]*topology.Generation
	openIDs   []topology.GenerationID // sorted
	open      []*topology.Generation  // open[i] == gens[openIDs[i]]
}

// New returns an empty history. If cluster is zero, the first decision sets it.
func New(cluster uuid.UUID) *History {
	return &History{
		cluster:   cluster,
		closedBy:  map[topology.GenerationID]*topology.Decision{},
		createdBy: map[topology.GenerationID]*topology.Decision{},
		gens:      map[topology.GenerationID]*topology.Generation{},
	}
}

// CompareIDs orders generations by start, then by version.
func CompareIDs(a, b topology.GenerationID) int {
	return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Version, b.Version))
}

// Overlap reports whether two ranges share a token.
func Overlap(a, b token.Range) bool { return a.Contains(b.Start) || b.Contains(a.Start) }

// Covers reports whether every token of r is in one of the parts. An uncovered interval would begin
// at the start of r or at the end of a part.
func Covers(parts []token.Range, r token.Range) bool {
	uncovered := func(t token.Token) bool {
		return r.Contains(t) && !slices.ContainsFunc(parts, func(p token.Range) bool { return p.Contains(t) })
	}
	return !uncovered(r.Start) && !slices.ContainsFunc(parts, func(p token.Range) bool { return uncovered(p.End) })
}

// Add takes ownership of a decision that closes open generations, and marks it as committed.
func (h *History) Add(d *topology.Decision) {
	h.order, h.cluster = append(h.order, d), cmp.Or(h.cluster, d.Cluster)
	h.index(d)
	h.openIDs = slices.DeleteFunc(h.openIDs, func(id topology.GenerationID) bool { return slices.Contains(d.Closes, id) })
	for i := range d.Next {
		d.Next[i].Status = topology.StatusCommitted
		g := d.Next[i]
		h.gens[g.ID()], h.openIDs = &g, append(h.openIDs, g.ID())
	}
	slices.SortFunc(h.openIDs, CompareIDs)
	h.open = h.open[:0]
	for _, id := range h.openIDs {
		h.open = append(h.open, h.gens[id])
	}
}

func (h *History) index(d *topology.Decision) {
	for _, id := range d.Closes {
		h.closedBy[id] = d
	}
	for i := range d.Next {
		h.createdBy[d.Next[i].ID()] = d
	}
}

// Cluster returns the cluster id, which is zero before genesis.
func (h *History) Cluster() uuid.UUID { return h.cluster }

// Formed reports whether genesis is known.
func (h *History) Formed() bool { return len(h.order) > 0 }

// Decisions returns all decisions, parents first.
func (h *History) Decisions() []*topology.Decision { return h.order }

// Open and OpenIDs return the generations that no known decision closes, by start.
func (h *History) Open() []*topology.Generation     { return h.open }
func (h *History) OpenIDs() []topology.GenerationID { return h.openIDs }

// Generation, ClosedBy and CreatedBy return nil if the result is unknown or pruned.
func (h *History) Generation(id topology.GenerationID) *topology.Generation { return h.gens[id] }
func (h *History) ClosedBy(id topology.GenerationID) *topology.Decision     { return h.closedBy[id] }
func (h *History) CreatedBy(id topology.GenerationID) *topology.Decision    { return h.createdBy[id] }

// IsOpen reports whether a generation is known and not closed.
func (h *History) IsOpen(id topology.GenerationID) bool {
	return h.gens[id] != nil && h.closedBy[id] == nil
}

// Replicas returns the replicas of a generation, or nil for genesis and unknown generations.
func (h *History) Replicas(id topology.GenerationID) []topology.Replica {
	if g := h.gens[id]; g != nil {
		return g.Replicas
	}
	return nil
}

// Named returns the replicas of the generations that d closes or creates, with repeats.
func (h *History) Named(d *topology.Decision) (replicas []topology.Replica) {
	for _, id := range d.Closes {
		replicas = append(replicas, h.Replicas(id)...)
	}
	for i := range d.Next {
		replicas = append(replicas, d.Next[i].Replicas...)
	}
	return replicas
}

// Names reports whether broker o, with any disk, replicates a generation that d closes or creates.
func (h *History) Names(d *topology.Decision, o topology.Ordinal) bool {
	is := func(r topology.Replica) bool { return r.Ordinal == o }
	return slices.ContainsFunc(d.Next, func(g topology.Generation) bool { return slices.ContainsFunc(g.Replicas, is) }) ||
		slices.ContainsFunc(d.Closes, func(id topology.GenerationID) bool { return slices.ContainsFunc(h.Replicas(id), is) })
}

// Versions returns the lowest and highest version of the open generations that overlap r.
func (h *History) Versions(r token.Range) (lowest, highest topology.Version) {
	for _, g := range h.open {
		if Overlap(g.Range, r) {
			lowest, highest = min(cmp.Or(lowest, g.Version), g.Version), max(highest, g.Version)
		}
	}
	return lowest, highest
}

// SpanStart returns the first offset of a log's span in a generation.
func (h *History) SpanStart(id topology.GenerationID, log topology.LogID) topology.Offset {
	if d := h.createdBy[id]; d != nil {
		e, _ := d.Ended(log)
		return e.End
	}
	return 0
}
