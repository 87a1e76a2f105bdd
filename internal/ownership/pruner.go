package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// maxPruned bounds how many decisions a broker rewrites at once.
const maxPruned = 16

// pruner bounds the history (O13). It drops ends and merges decisions by one rule, that of settled,
// whether or not this broker is a replica. It may run only while the local logs are truncated for
// every known decision.
type pruner struct {
	*env
	history *history.History
	members *members
	encoder *encoder
}

// dropEnds deletes the log ends that no replica needs any more. There is one for each log and leader
// change, so they would otherwise dominate a broker's memory.
func (p *pruner) dropEnds() {
	var change Persist
	for i, d := range p.history.Decisions() {
		if len(change.Puts) < maxPruned && len(d.Ends) > 0 && p.settled(d) && !p.movedAway(d) {
			change.Dels = append(change.Dels, partKeys(endsPrefix, d.Closes[0], 0, partCount(d))...)
			change.Puts = append(change.Puts, p.encoder.decisionKVs(p.history.DropEnds(i))...)
		}
	}
	p.persist(change.Puts, change.Dels...)
}

// settled reports whether d's successors are closed, and no replica that d names still needs it.
func (p *pruner) settled(d *topology.Decision) bool {
	for i := range d.Next {
		if p.history.ClosedBy(d.Next[i].ID()) == nil {
			return false
		}
	}
	return !slices.ContainsFunc(p.history.Named(d), func(r topology.Replica) bool { return p.needs(r, d) })
}

// needs reports whether a replica may have yet to truncate its logs for d. A successor reports for
// a superseded disk, because it may have kept the logs.
func (p *pruner) needs(r topology.Replica, d *topology.Decision) bool {
	if r.Ordinal == p.cfg.Self || !p.members.disks.state(r).mayHoldRecords() {
		return false
	}
	peer := p.members.peers[r.Ordinal]
	if peer == nil || !peer.report.truncated {
		return true
	}
	if peer.info.Disk != p.members.disks.known.latest(r.Disk) {
		return true
	}
	if peer.up {
		return !slices.Equal(peer.report.open, p.history.OpenIDs())
	}
	leftAfterApplying := p.members.size.decommissioning(r.Ordinal) && peer.report.knows(d)
	return !leftAfterApplying
}

// movedAway reports whether this broker no longer replicates all of d's ranges. It then gets no
// later ends, and needs those of d to restore its high watermarks after a restart (P6).
func (p *pruner) movedAway(d *topology.Decision) bool {
	return slices.ContainsFunc(p.history.Open(), func(g *topology.Generation) bool {
		return history.AnyOverlaps(d.Next, g.Range) && !p.members.votes(g)
	})
}

// merge merges old decisions with their parents, and calls removed for each skipped generation.
func (p *pruner) merge(removed func(topology.GenerationID)) {
	if p.cfg.Level() < topology.Level3 {
		return
	}
	for i, merges := 0, 0; i < len(p.history.Decisions()) && merges < maxPruned; i++ {
		d := p.history.Decisions()[i]
		skipped := d.Closes[0]
		parent := p.history.CreatedBy(skipped)
		_, latest := p.history.Versions(d.Next[0].Range)
		if parent == nil || latest-skipped.Version < p.cfg.History {
			continue
		}
		if p.mergeable(d) && p.mergeable(parent) {
			p.persist(p.encoder.decisionKVs(p.history.Merge(i)), idKey(decisionPrefix, skipped))
			removed(skipped)
			i, merges = i-1, merges+1
		}
	}
}

// mergeable reports whether d is settled, changed nothing but the leader, and has no ends left.
func (p *pruner) mergeable(d *topology.Decision) bool {
	sameRange := len(d.Closes) == 1 && len(d.Next) == 1
	onlyLeader := sameRange && !d.Forced && sameReplicas(d.Next[0].Replicas, p.history.Replicas(d.Closes[0]))
	hasEnds := len(d.Ends) > 0 || !d.NoEnds && p.movedAway(d)
	return onlyLeader && !hasEnds && p.settled(d)
}

// sameReplicas reports whether a and b name the same brokers and disks, in any order.
func sameReplicas(a, b []topology.Replica) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(r topology.Replica) bool { return !slices.Contains(b, r) })
}
