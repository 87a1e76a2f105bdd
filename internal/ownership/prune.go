package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Pruning of the history (O13).
//
// Two consecutive decisions that only changed the leader, and whose ends are no longer needed, are
// merged into one that skips the generation between them:
//
//	v3 -> v4 -> v5    becomes    v3 -> v5
//
// The history remains a chain from genesis, so an empty or outdated broker learns it as usual. Every
// range and replica set that ever existed remains in it, so repair still finds all former replicas.
// Cutting off the oldest decisions instead would lose both properties.

// prune merges old decisions, at most maxForgotten at a time.
func (m *Machine) prune() {
	if m.cfg.Level() < topology.Level3 || len(m.uncut) > 0 || len(m.attempts) > 0 {
		return
	}
	for i, merges := 0, 0; i < len(m.order) && merges < maxForgotten; i++ {
		second := m.order[i]
		skipped := second.Closes[0]
		first := m.made[skipped]
		if first == nil || !m.prunable(second) || !m.prunable(first) ||
			m.have(second.Next[0].Range)-skipped.Version < m.cfg.History {
			continue
		}
		merged := *second // others may still read second
		merged.Closes, merged.Ends, merged.NoEnds, merged.Pruned = first.Closes, nil, true, true
		m.order[i], m.closed[first.Closes[0]], m.made[merged.Next[0].ID()] = &merged, &merged, &merged
		m.order = slices.DeleteFunc(m.order, func(d *topology.Decision) bool { return d == first })
		delete(m.closed, skipped)
		delete(m.made, skipped)
		delete(m.gens, skipped)
		delete(m.waiting, skipped)
		m.emit(Persist{Puts: m.decisionKVs(&merged), Dels: [][]byte{idKey(decisionPrefix, skipped)}})
		i, merges = i-1, merges+1
	}
}

// prunable reports whether d changed nothing but the leader and holds no ends that a replica needs.
func (m *Machine) prunable(d *topology.Decision) bool {
	if len(d.Closes) != 1 || len(d.Next) != 1 || d.Forced || len(d.Ends) > 0 {
		return false
	}
	before, after := m.gens[d.Closes[0]].Replicas, d.Next[0].Replicas
	added := func(r topology.Replica) bool { return !slices.Contains(before, r) }
	return len(before) == len(after) && !slices.ContainsFunc(after, added) && (d.NoEnds || m.endsSpent(d))
}

// pruned reports whether a generation was removed from this broker's history.
func (m *Machine) pruned(id topology.GenerationID) bool {
	_, known := m.gens[id]
	return !known && id != topology.Genesis && m.have(token.Range{Start: id.Start, End: id.Start + 1}) > id.Version
}

// attach fits a merged decision to this broker's history. If it skips a generation that is open
// here, it closes that one.
func (m *Machine) attach(d *topology.Decision) {
	from := d.Closes[0]
	for _, id := range m.open {
		if d.Pruned && id.Start == from.Start && from.Version < id.Version && id.Version < d.Next[0].Version {
			d.Closes = []topology.GenerationID{id}
		}
	}
}

// nearestKnown returns id if it is in the history, and otherwise its latest ancestor that is.
func (m *Machine) nearestKnown(id topology.GenerationID) topology.GenerationID {
	if _, known := m.gens[id]; known {
		return id
	}
	for _, d := range slices.Backward(m.order) {
		for i := range d.Next {
			if g := &d.Next[i]; g.Contains(id.Start) && g.Version < id.Version {
				return g.ID()
			}
		}
	}
	return topology.Genesis
}
