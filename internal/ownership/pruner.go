package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// maxPruned bounds how many decisions a broker rewrites at once.
const maxPruned = 16

// pruner bounds the history (O13). It may run only while the local logs are truncated for every
// known decision.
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
		if len(change.Puts) < maxPruned && len(d.Ends) > 0 && p.endsUnneeded(d) {
			change.Dels = append(change.Dels, partKeys(endsPrefix, d.Closes[0], 0, partCount(d))...)
			change.Puts = append(change.Puts, p.encoder.decisionKVs(p.history.DropEnds(i))...)
		}
	}
	p.persist(change.Puts, change.Dels...)
}

// endsUnneeded reports whether d's successors are closed, this broker still replicates their ranges,
// and every replica that d names has truncated its logs. A replica that is down keeps the ends alive.
func (p *pruner) endsUnneeded(d *topology.Decision) bool {
	for i := range d.Next {
		next := &d.Next[i]
		movedAway := func(g *topology.Generation) bool { return history.Overlap(g.Range, next.Range) && !p.members.votes(g) }
		if p.history.ClosedBy(next.ID()) == nil || !p.allTruncated(next.Replicas) || slices.ContainsFunc(p.history.Open(), movedAway) {
			return false
		}
	}
	return !slices.ContainsFunc(d.Closes, func(id topology.GenerationID) bool { return !p.allTruncated(p.history.Replicas(id)) })
}

// allTruncated reports whether the replicas have applied every decision known here. A member with a
// new disk id still counts, because after a power failure it keeps its logs and needs the ends (P5).
func (p *pruner) allTruncated(replicas []topology.Replica) bool {
	return !slices.ContainsFunc(replicas, func(r topology.Replica) bool {
		replaced := p.members.disks.superseded(r)
		if r == p.ownDisk() || replaced && (r.Ordinal == p.cfg.Self || p.members.size.decommissioning(r.Ordinal)) {
			return false
		}
		peer := p.members.livePeer(r.Ordinal)
		return peer == nil || !replaced && peer.info.Disk != r.Disk || !peer.report.truncated || !slices.Equal(peer.report.open, p.history.OpenIDs())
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
		if parent := p.history.CreatedBy(skipped); parent == nil || !p.mergeable(d) || !p.mergeable(parent) {
			continue
		}
		if _, latest := p.history.Versions(d.Next[0].Range); latest-skipped.Version >= p.cfg.History {
			p.persist(p.encoder.decisionKVs(p.history.Merge(i)), idKey(decisionPrefix, skipped))
			removed(skipped)
			i, merges = i-1, merges+1
		}
	}
}

// mergeable reports whether d changed nothing but the leader and holds no ends that a replica needs.
func (p *pruner) mergeable(d *topology.Decision) bool {
	return len(d.Closes) == 1 && len(d.Next) == 1 && !d.Forced && len(d.Ends) == 0 &&
		sameReplicas(d.Next[0].Replicas, p.history.Replicas(d.Closes[0])) && (d.NoEnds || p.endsUnneeded(d))
}

// sameReplicas reports whether a and b name the same brokers and disks, in any order.
func sameReplicas(a, b []topology.Replica) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(r topology.Replica) bool { return !slices.Contains(b, r) })
}
