package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// drains reports whether this broker should close g because it names a decommissioning broker
// (O10). That is the leader's job. If the leader is decommissioning too, the placement's candidates
// step in one after another, even if they are not replicas.
func (m *Machine) drains(g *topology.Generation) bool {
	id := g.ID()
	if !m.hasLeaver(g) {
		delete(m.drainSince, id)
		return false
	}
	switch {
	case g.Leader == m.cfg.Self:
		if !m.leads(g) && (m.votes(g) || slices.ContainsFunc(g.Replicas[1:], m.canLead)) {
			return false // it has another run or disk, and there are rules for that
		}
	case !m.leaver(g.Leader) && !m.abandoned(g):
		return false // it does; or others take over from it (O8)
	default:
		since, ok := m.drainSince[id]
		if !ok {
			since = m.now
			m.drainSince[id] = since
		}
		place := 0
		for _, o := range m.placement().Candidates(g.Start) {
			if o == m.cfg.Self {
				break
			}
			if m.isUp(o) {
				place++
			}
		}
		if m.now.Sub(since) < time.Duration(place)*2*m.cfg.FailureTimeout {
			return false
		}
	}
	next := m.follow(g, "drain")
	return !m.hasLeaver(&next) && m.feasible([]topology.Generation{next})
}

// abandoned: the leader of g is away, and so is every other replica that stays.
func (m *Machine) abandoned(g *topology.Generation) bool {
	since, down := m.downSince[g.ID()]
	if !down || m.now.Sub(since) < m.cfg.FailureTimeout {
		return false
	}
	return !slices.ContainsFunc(g.Replicas[1:], m.canLead)
}

// joins returns the generation after g if this broker should join the two, or nil (O10).
func (m *Machine) joins(g *topology.Generation) *topology.Generation {
	if !m.leads(g) || m.registers[g.ID()] != nil || m.placement().At(g.End).Start == g.End {
		return nil
	}
	for _, id := range m.open {
		if id.Start != g.End || m.registers[id] != nil || m.attempts[id] != nil {
			continue
		}
		b := m.gens[id]
		if m.leads(&b) && sameReplicas(g, &b) && !m.now.Before(m.notBefore[id]) && m.feasible(m.joined(g, &b, "join")) {
			return &b
		}
	}
	return nil
}

// joined is the one generation that follows two neighbours.
func (m *Machine) joined(a, b *topology.Generation, reason string) []topology.Generation {
	next := topology.Generation{
		Range:   token.Range{Start: a.Start, End: b.End},
		Version: max(a.Version, b.Version) + 1, // O16
		Leader:  m.cfg.Self,
		Run:     m.cfg.Run,
		Parents: []topology.GenerationID{a.ID(), b.ID()},
		Reason:  reason,
	}
	m.fill(&next, *a, *b)
	return []topology.Generation{next}
}

// follow is the one generation that follows g, led by this broker.
func (m *Machine) follow(g *topology.Generation, reason string) topology.Generation {
	next := topology.Generation{
		Range:   g.Range,
		Version: g.Version + 1, // O16
		Leader:  m.cfg.Self,
		Run:     m.cfg.Run,
		Parents: []topology.GenerationID{g.ID()},
		Reason:  reason,
	}
	m.fill(&next, *g)
	return next
}

// bound is O2 and O10: what the promises of an attempt bind it to. With a decision that it must finish, it does so; nil with
// true means that it is free to make its own; false that it has ended, as it needs promises of another generation too.
//
// A joint decision may have been decided only if it is the highest accepted one in both registers, by the promises of one
// majority at one ballot: whoever accepted it accepted it in both, and any later ballot of one register saw it there.
func (m *Machine) bound(at *attempt) (*topology.Decision, bool) {
	d := highestAccepted(at.promises, at.place)
	if at.with == nil {
		if d == nil || len(d.Closes) == 1 {
			return d, true
		}
		return m.escalate(at, d)
	}
	other := highestAccepted(at.promises, 1-at.place)
	switch {
	case d != nil && other != nil && d.Tx == other.Tx:
		return d, true
	case d == nil && other == nil && at.reason == "join":
		return nil, true
	}
	// The two go on apart. What was accepted for one alone is finished first.
	if (d == nil || len(d.Closes) > 1) && other != nil && len(other.Closes) == 1 {
		d = other
		own := at.g
		at.g, at.with, at.place = *at.with, &own, 1-at.place
	}
	both := []topology.GenerationID{at.g.ID(), at.with.ID()}
	m.narrow(at)
	if d != nil && len(d.Closes) > 1 {
		if slices.Contains(d.Closes, both[0]) && slices.Contains(d.Closes, both[1]) {
			return nil, true // it binds nobody
		}
		return m.escalate(at, d)
	}
	return d, true
}

// escalate gives up an attempt that found a joint decision, and asks for promises for both generations.
func (m *Machine) escalate(at *attempt, d *topology.Decision) (*topology.Decision, bool) {
	var with *topology.Generation
	for _, id := range d.Closes {
		if id == at.g.ID() {
			continue
		}
		if e := m.closed[id]; e != nil && e.Tx != d.Tx || m.pruned(id) {
			return nil, true // the other one was closed by another decision: this one never was decided
		}
		g, ok := m.gens[id]
		if !ok {
			m.fail(at, "a joint decision names an unknown generation")
			for _, o := range m.peerOrdinals() {
				m.fetchDecisions(o)
			}
			return nil, false
		}
		with = &g
	}
	m.fail(at, "a joint decision was accepted")
	m.launch(&attempt{g: at.g, with: with, place: slices.Index(d.Closes, at.g.ID()), reason: "finish", split: -1, forced: at.forced})
	return nil, false
}

// narrow lets a joint attempt go on with its own generation alone. The other one stays promised: it is finished later (O7).
func (m *Machine) narrow(at *attempt) {
	other := at.with.ID()
	delete(m.attempts, other)
	m.scheduleFinish(other)
	for o, p := range at.promises {
		p.Accepted, p.Joint = p.Joint[at.place], nil
		p.States = slices.DeleteFunc(slices.Clone(p.States), func(s topology.LogState) bool {
			return !at.g.Contains(s.Layout.Token(s.Log.Partition))
		})
		at.promises[o] = p
	}
	at.with, at.place = nil, 0
	if at.reason == "join" {
		at.reason = "finish"
	}
}
