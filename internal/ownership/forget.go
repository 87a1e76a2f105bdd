package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// maxForgotten bounds how many decisions a broker rewrites at once.
const maxForgotten = 16

// apply has the logs cut as d says. It may be asked for again after a crash until LogsCut names d.
func (m *Machine) apply(d *topology.Decision) {
	m.uncut[d.Tx] = true
	m.emit(Apply{*d})
}

// forgetEnds drops the ends of decisions that nobody needs any more (O13). There is one for each log and change of a leader, so
// they would become more than all else that a broker keeps in memory.
func (m *Machine) forgetEnds() {
	if len(m.uncut) > 0 {
		return
	}
	var p Persist
	for i, d := range m.order {
		if len(d.Ends) == 0 || !m.endsSpent(d) {
			continue
		}
		parts := (len(d.Ends) + endsOfPart - 1) / endsOfPart
		for part := range parts {
			p.Dels = append(p.Dels, partKey(endsPrefix, d.Closes[0], part))
		}
		short := *d // others may still read d
		short.Ends, short.NoEnds = nil, true
		p.Puts = append(p.Puts, m.decisionKVs(&short)...)
		m.order[i] = &short
		for _, id := range short.Closes {
			m.closed[id] = &short
		}
		for j := range short.Next {
			m.made[short.Next[j].ID()] = &short
		}
		if len(p.Puts) == maxForgotten {
			break
		}
	}
	if len(p.Puts) > 0 {
		m.emit(p)
	}
}

// endsSpent tells whether nobody will ask again where d ended the logs: what followed it is closed too, by decisions that this
// broker knows with their ends, and all that were replicas of what it closed or made have cut their logs. The ends are
// kept for a replica that is away.
func (m *Machine) endsSpent(d *topology.Decision) bool {
	for i := range d.Next {
		next := &d.Next[i]
		if m.closed[next.ID()] == nil || !m.allCut(next) {
			return false
		}
		for _, id := range m.open {
			if g := m.gens[id]; overlap(g.Range, next.Range) && !m.votes(&g) {
				return false
			}
		}
	}
	for _, id := range d.Closes {
		if g, ok := m.gens[id]; ok && !m.allCut(&g) {
			return false
		}
	}
	return true
}

// allCut reports whether all replicas of g have applied every decision known here. A member with a
// new disk id still counts, because after a power failure it keeps its logs and needs the ends (P5).
func (m *Machine) allCut(g *topology.Generation) bool {
	return !slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool {
		replaced := m.superseded(r)
		if r.Ordinal == m.cfg.Self && (replaced || r.Disk == m.cfg.Disk) || replaced && int(r.Ordinal) >= m.n() {
			return false
		}
		p := m.peers[r.Ordinal]
		return p == nil || !p.up || !replaced && p.info.Disk != r.Disk || !p.cut || !slices.Equal(p.open, m.open)
	})
}
