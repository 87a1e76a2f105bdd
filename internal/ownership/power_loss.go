package ownership

import (
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// A broker that loses power under flush=interval takes a new disk id, because it may have lost
// acknowledged records (P5). It has lost no promise, though, and remains the heir of its former ids.
// If a majority of a generation's replicas is replaced by heirs, they close it together (O21):
//
//  1. Each heir opens the generations that name a former id, without a role. It acknowledges nothing
//     there, and promises only to a forced ballot.
//  2. Once every replica or its heir is up, one of them starts a forced attempt that needs them all.
//     That quorum intersects all others, so it finds any decision that may have been chosen.
//  3. Otherwise each log ends at the highest end among them, plus a margin.

// inherits reports whether g names this broker with a former id of its disk.
func (m *members) inherits(g *topology.Generation) bool {
	r, ok := g.Replica(m.cfg.Self)
	return ok && m.hasHeir(r) && m.knowsBegins(g)
}

// holds reports whether this disk has the state of a replica of g, under whichever id.
func (m *members) holds(g *topology.Generation) bool { return m.votes(g) || m.inherits(g) }

// hasHeir reports whether the broker of r is up, and r is a former id of its disk.
func (m *members) hasHeir(r topology.Replica) bool {
	if r.Ordinal == m.cfg.Self {
		return slices.Contains(m.cfg.Former, r.Disk)
	}
	p := m.livePeer(r.Ordinal)
	disk := m.disks.known[r.Disk]
	return p != nil && disk.KeptData && disk.Successor == p.info.Disk
}

// heirs returns the replicas of g that have a live heir.
func (m *members) heirs(g *topology.Generation) []topology.Replica {
	return slices.DeleteFunc(slices.Clone(g.Replicas), func(r topology.Replica) bool { return !m.hasHeir(r) })
}

// lostPower reports whether g has lost its majority, and each replica or its heir is up.
func (m *members) lostPower(g *topology.Generation) bool {
	_, lost := m.remaining(g)
	return lost && m.liveVoters(g)+countReplicas(g, m.hasHeir) == len(g.Replicas)
}

// shouldResume reports whether this broker is the one to close g after a power loss: the first
// replica that stays in the cluster, or else the natural leader.
func (p *policy) shouldResume(g *topology.Generation) bool {
	if !p.members.lostPower(g) || p.members.departing() {
		return false
	}
	for _, r := range g.Replicas {
		if r.Ordinal == p.cfg.Self || !p.size.decommissioning(r.Ordinal) && !p.members.peers[r.Ordinal].stopping {
			return r.Ordinal == p.cfg.Self
		}
	}
	return p.planner.placement().At(g.Start).Leader() == p.cfg.Self
}

// addMargins raises the ends of d above every offset that may have been lost. An end first rises to
// the highest high watermark, below which a replica cannot truncate.
func (p *proposer) addMargins(at *attempt, d *topology.Decision) {
	for _, o := range sortedOrdinals(at.promises) {
		states := slices.DeleteFunc(slices.Clone(at.promises[o].States), func(s topology.LogState) bool { return s.HighWatermark <= s.End })
		for i := range states {
			states[i].End = states[i].HighWatermark
		}
		d.Ends = pages.States(states).Raise(d.Ends)
	}
	d.Ends, d.Importing = slices.Clone(d.Ends), p.cfg.Importing()
	for i, e := range d.Ends {
		if d.Skips(e) {
			d.Ends[i].End += p.cfg.Margin
		}
	}
	d.Margin = p.cfg.Margin
}

// InferFormer adds to a disk's former ids those that its database does not list, although its history
// names them. stores reports whether the disk has a log in a range. A disk stores only the ranges that
// it has replicated, so an open generation that names another id there names a former one.
func InferFormer(st State, self topology.Replica, former []uuid.UUID, stores func(token.Range) bool) []uuid.UUID {
	h := history.New(st.Cluster)
	for _, d := range st.Decisions {
		h.Add(&d)
	}
	for _, g := range h.Open() {
		r, named := g.Replica(self.Ordinal)
		if named && r != self && len(g.Replicas) > 1 && !slices.Contains(former, r.Disk) && stores(g.Range) {
			former = append(slices.Clip(former), r.Disk)
		}
	}
	return former
}
