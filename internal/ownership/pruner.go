package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// maxPruned bounds how many decisions a broker rewrites at once.
const maxPruned = 16

// pruner bounds the history (O13). It drops ends, and merges and folds decisions, by one rule, that of
// settled, whether or not this broker is a replica. It may run only while the local logs are truncated
// for every known decision.
type pruner struct {
	*protocol

	nextFold time.Time // fold does nothing earlier
}

// dropEnds deletes the log ends that no replica needs any more. There is one for each log and leader
// change, so they would otherwise dominate a broker's memory.
func (p *pruner) dropEnds() {
	var change Persist
	for i, d := range p.history.Decisions() {
		if len(change.Puts) < maxPruned && len(d.Ends) > 0 && p.settled(d) && !p.needsOwnEnds(d) {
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
	if r.Ordinal == p.cfg.Self || !p.disks.state(r).mayHoldRecords() {
		return false
	}
	disks := p.disks.known
	latest := disks.latest(r.Disk)
	peer := p.members.peers[r.Ordinal]
	lacksReport := peer == nil || !peer.report.truncated || peer.info.Disk != latest
	if p.members.isUp(r.Ordinal) {
		return lacksReport || !slices.Equal(peer.report.open, p.history.OpenIDs())
	}

	var last peerReport
	if !lacksReport {
		last = peer.report
	} else if applied := disks[latest].Applied; applied != nil {
		last.open = applied.Open
	}
	leftAfterApplying := p.size.decommissioning(r.Ordinal) && last.knows(d)
	return !leftAfterApplying
}

// needsOwnEnds reports whether d has the latest ends of a range that this broker no longer replicates.
// The broker needs those to restore its high watermarks after a restart (P6).
func (p *pruner) needsOwnEnds(d *topology.Decision) bool {
	movedAway := slices.ContainsFunc(p.history.Open(), func(g *topology.Generation) bool {
		return history.AnyOverlaps(d.Next, g.Range) && !p.members.votes(g)
	})
	if !movedAway {
		return false
	}
	var withLaterEnds []token.Range
	for _, later := range slices.Backward(p.history.Decisions()) {
		if later == d {
			break
		}
		if !later.NoEnds {
			withLaterEnds = append(withLaterEnds, p.ownRanges(later)...)
		}
	}
	return slices.ContainsFunc(p.ownRanges(d), func(r token.Range) bool { return !history.Covers(withLaterEnds, r) })
}

// ownRanges returns the ranges of the generations that d closes or creates and that name this broker.
func (p *pruner) ownRanges(d *topology.Decision) (ranges []token.Range) {
	for _, id := range slices.Concat(d.Closes, generationIDs(d.Next)) {
		g := p.history.Generation(id)
		if g == nil { // genesis
			continue
		}
		if _, named := g.Replica(p.cfg.Self); named {
			ranges = append(ranges, g.Range)
		}
	}
	return ranges
}

// merge merges old decisions with their parents.
func (p *pruner) merge() {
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
			i, merges = i-1, merges+1
		}
	}
}

// fold folds the old decisions that merge has left. It reads the whole history, so it runs less often
// than merge.
func (p *pruner) fold() {
	if p.now.Before(p.nextFold) {
		return
	}
	p.nextFold = p.now.Add(time.Duration(p.cfg.History) * p.cfg.DigestInterval)
	for _, f := range p.history.Fold(p.foldable) {
		var obsolete [][]byte
		for _, d := range f.Replaced {
			if d.Closes[0] != f.Decision.Closes[0] { // that key is overwritten
				obsolete = append(obsolete, idKey(decisionPrefix, d.Closes[0]))
			}
		}
		p.persist(p.encoder.decisionKVs(&f.Decision), obsolete...)
	}
}

// foldable reports whether d is prunable, and all that it creates is older than the history that is
// always kept. A forced decision stays, because it explains missing offsets.
func (p *pruner) foldable(d *topology.Decision) bool {
	if d.Forced || d.Closes[0] == topology.Genesis {
		return false
	}
	for _, g := range d.Next {
		if _, latest := p.history.Versions(g.Range); latest-g.Version < p.cfg.History {
			return false
		}
	}
	return p.prunable(d)
}

// mergeable reports whether d is prunable and changed nothing but the leader.
func (p *pruner) mergeable(d *topology.Decision) bool {
	sameRange := len(d.Closes) == 1 && len(d.Next) == 1
	onlyLeader := sameRange && !d.Forced && sameReplicas(d.Next[0].Replicas, p.history.Replicas(d.Closes[0]))
	return onlyLeader && p.prunable(d)
}

// prunable reports whether d is settled and has no ends left.
func (p *pruner) prunable(d *topology.Decision) bool {
	hasEnds := len(d.Ends) > 0 || !d.NoEnds && p.needsOwnEnds(d)
	return !hasEnds && p.settled(d)
}

// sameReplicas reports whether a and b name the same brokers and disks, in any order.
func sameReplicas(a, b []topology.Replica) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(r topology.Replica) bool { return !slices.Contains(b, r) })
}
