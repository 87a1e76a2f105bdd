package history

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A response holds at most MaxDecisions decisions and, unless it holds only one, MaxEnds log ends
// and imports.
const (
	MaxDecisions = 64
	MaxEnds      = 20000
)

// Chain returns the decisions that created a generation above a version in one of the ranges.
func (h *History) Chain(above topology.Version, of []topology.Generation) []*topology.Decision {
	return chain(h.order, above, of)
}

// Ancestors returns the part of the Chain of d's successors that precedes d.
func (h *History) Ancestors(d *topology.Decision, above topology.Version) []*topology.Decision {
	return chain(h.order[:max(0, slices.Index(h.order, d))], above, d.Next)
}

func chain(order []*topology.Decision, above topology.Version, of []topology.Generation) []*topology.Decision {
	return slices.DeleteFunc(slices.Clone(order), func(d *topology.Decision) bool {
		return !slices.ContainsFunc(d.Next, func(g topology.Generation) bool { return g.Version > above && AnyOverlaps(of, g.Range) })
	})
}

// AnyOverlaps reports whether one of the generations overlaps r.
func AnyOverlaps(gens []topology.Generation, r token.Range) bool {
	return slices.ContainsFunc(gens, func(g topology.Generation) bool { return Overlap(g.Range, r) })
}

// Descendants returns the decision that closed a generation and those that follow it, for broker o.
func (h *History) Descendants(o topology.Ordinal, id topology.GenerationID) []topology.Decision {
	follows := map[topology.GenerationID]bool{id: true}
	var list []*topology.Decision
	for _, d := range h.order {
		if slices.ContainsFunc(d.Closes, func(c topology.GenerationID) bool { return follows[c] }) {
			list = append(list, d)
			for i := range d.Next {
				follows[d.Next[i].ID()] = true
			}
		}
	}
	batch, _ := h.Batch(o, list)
	return batch
}

// Missing returns the decisions that a broker lacks, given its open generations.
func (h *History) Missing(open []topology.GenerationID) []*topology.Decision {
	has := map[topology.GenerationID]bool{}
	for _, id := range open {
		h.markAncestry(h.nearestKnown(id), has)
	}
	lacks := func(g topology.Generation) bool { return !has[g.ID()] }
	return slices.DeleteFunc(slices.Clone(h.order), func(d *topology.Decision) bool { return !slices.ContainsFunc(d.Next, lacks) })
}

// markAncestry marks a generation and all that a broker must have learned with it or before it.
func (h *History) markAncestry(id topology.GenerationID, has map[topology.GenerationID]bool) {
	d := h.createdBy[id]
	if d == nil || has[id] {
		return
	}
	has[id] = true
	if IsFolded(d) { // the broker may have learned only some of the original decisions
		for _, parent := range d.Closes {
			if Overlap(h.gens[parent].Range, h.gens[id].Range) {
				h.markAncestry(parent, has)
			}
		}
		return
	}
	for i := range d.Next {
		has[d.Next[i].ID()] = true
	}
	for _, parent := range d.Closes {
		h.markAncestry(parent, has)
	}
}

// nearestKnown returns id if it is in the history, and otherwise its latest ancestor that is.
func (h *History) nearestKnown(id topology.GenerationID) topology.GenerationID {
	if h.gens[id] != nil {
		return id
	}
	for _, d := range slices.Backward(h.order) {
		for i := range d.Next {
			if g := &d.Next[i]; g.Contains(id.Start) && g.Version < id.Version {
				return g.ID()
			}
		}
	}
	return topology.Genesis
}

// Batch returns the prefix of list that fits into one response to broker o.
func (h *History) Batch(o topology.Ordinal, list []*topology.Decision) (batch []topology.Decision, more bool) {
	ends := 0
	for _, d := range list {
		sent := h.ForPeer(d, o)
		ends += len(sent.Ends) + len(sent.Importing)
		if len(batch) > 0 && (len(batch) == MaxDecisions || ends > MaxEnds) {
			return batch, true
		}
		batch = append(batch, sent)
	}
	return batch, false
}

// ForPeer returns d as it is sent to broker o. Only replicas get the log ends.
func (h *History) ForPeer(d *topology.Decision, o topology.Ordinal) topology.Decision {
	sent := *d
	if !h.Names(d, o) {
		sent.Ends, sent.NoEnds = nil, true
	}
	return sent
}
