package ownership

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// defaultMargin is how many offsets a forced decision skips above the highest known end of a log,
// because the lost disks may have assigned more.
const defaultMargin = 1_000_000

// recovery holds an operator's request to close the generations that have lost their majority (O17).
// It is not persisted, so the operator must repeat it after a restart.
type recovery struct {
	*knowledge

	lost   map[uuid.UUID]bool                 // disks that were superseded at the time of the request; nil without one
	ends   map[topology.LogID]topology.LogEnd // the highest that any broker knew then
	margin topology.Offset                    // positive once there is a request

	heardFrom map[topology.Ordinal]bool // the brokers whose logs ends includes
}

func (r *recovery) requested() bool { return r.lost != nil }

// start supersedes the lost disks. That is persisted and gossiped, so they can never vote again.
func (r *recovery) start(req topology.Recover) (resp topology.Recovered) {
	if resp.Refused = r.validate(req); resp.Refused != "" {
		return resp
	}
	r.lost, r.ends, r.margin = map[uuid.UUID]bool{}, map[topology.LogID]topology.LogEnd{}, cmp.Or(req.Margin, defaultMargin)
	for _, e := range req.Heard {
		r.ends[e.Log] = e
	}
	r.heardFrom = map[topology.Ordinal]bool{}
	for o := range topology.Ordinal(r.size.n()) {
		r.heardFrom[o] = r.members.isUp(o)
	}
	for _, lost := range req.Lost {
		r.persist(r.disks.declareLost(lost))
	}
	for _, lost := range req.Lost {
		if r.disks.state(lost).mayHoldRecords() && !r.members.isUp(lost.Ordinal) {
			r.log(Warn, "a lost disk has a successor that may hold records; start its broker, or declare the successor lost too",
				Field{"peer", int(lost.Ordinal)}, Field{"disk", lost.Disk}, Field{"successor", r.disks.known.latest(lost.Disk)})
		}
	}
	for id, d := range r.disks.known {
		r.lost[id] = d.Superseded
	}
	for _, g := range r.history.Open() {
		if left, lost := r.members.remaining(g); lost && left+len(r.members.heirs(g)) == 0 {
			resp.Gone = append(resp.Gone, g.ID())
		} else if lost {
			resp.Ranges = append(resp.Ranges, g.ID())
		}
	}
	r.log(Warn, "operator declared disks lost", Field{"disks", len(req.Lost)}, Field{"ranges", len(resp.Ranges)}, Field{"gone", len(resp.Gone)})
	return resp
}

// validate returns the reason to reject a request, or "".
func (r *recovery) validate(req topology.Recover) string {
	switch {
	case !r.history.Formed():
		return "the cluster has not formed yet"
	case r.members.departing():
		return "this broker is about to leave"
	case len(req.Lost) == 0:
		return "no disk is named"
	case req.Margin < 0:
		return fmt.Sprintf("margin %d must not be negative", req.Margin)
	}
	for _, lost := range req.Lost {
		seen := slices.Contains(r.disks.known.disksOf(lost.Ordinal, nil), lost.Disk)
		switch p := r.members.livePeer(lost.Ordinal); {
		case r.members.hasHeir(lost):
			return fmt.Sprintf("broker %d is up and still has the data of disk %v", lost.Ordinal, lost.Disk)
		case lost == r.ownDisk():
			return "this broker's own disk is named as lost"
		case p != nil && p.info.Disk == lost.Disk:
			return fmt.Sprintf("broker %d is up with disk %v", lost.Ordinal, lost.Disk)
		case !seen && !r.everNamed(lost):
			return fmt.Sprintf("disk %v of broker %d is unknown", lost.Disk, lost.Ordinal)
		}
	}
	for _, e := range req.Heard {
		if !e.Layout.Places(e.Log.Partition) || e.End < 0 || e.Start < 0 {
			return fmt.Sprintf("invalid end of log %v with layout %d", e.Log, e.Layout)
		}
	}
	return ""
}

// everNamed reports whether a known generation has the replica.
func (r *recovery) everNamed(replica topology.Replica) bool {
	return slices.ContainsFunc(r.history.Decisions(), func(d *topology.Decision) bool {
		return slices.Contains(r.history.Named(d), replica)
	})
}

// shouldForce reports whether the request covers g and all its remaining replicas are up. A range
// that loses its majority later needs another request.
func (r *recovery) shouldForce(g *topology.Generation) bool {
	if !r.requested() || r.members.departing() || r.members.lostPower(g) {
		return false
	}
	if slices.ContainsFunc(g.Replicas, r.awaitsHeir) {
		return false
	}
	left, _ := r.members.remaining(g)
	return r.covers(g) && left+len(r.members.heirs(g)) > 0 && r.members.liveVoters(g) == left && !r.closedAtPeer(g)
}

// awaitsHeir reports whether a replica that the operator has not named has an heir that is not up.
// The heir may be the only one to know a decision (O21).
func (r *recovery) awaitsHeir(replica topology.Replica) bool {
	named := r.disks.known[replica.Disk].Lost
	return r.disks.state(replica) == diskInherited && !named && !r.members.hasHeir(replica)
}

// covers reports whether a majority of g's disks was lost at the time of the request.
func (r *recovery) covers(g *topology.Generation) bool {
	return countReplicas(g, func(replica topology.Replica) bool { return r.lost[replica.Disk] }) >= topology.Majority(len(g.Replicas))
}

// closedAtPeer reports whether a live peer has a later generation at g's start. With a majority
// lost, no replica may know that g is closed.
func (r *recovery) closedAtPeer(g *topology.Generation) bool {
	for _, p := range r.members.peers {
		if p.up && p.report.versionAt(g.Start) > g.Version {
			return true
		}
	}
	return false
}

// withAssumedEnds returns d for a surviving replica that missed it, given the open generations. If
// d's ends were lost with the majority, the highest known offsets replace them. Those include the
// survivor's own and so truncate nothing: it may hold the only copy of an acknowledged record.
func (r *recovery) withAssumedEnds(d *topology.Decision, survivor topology.Ordinal, open []*topology.Generation) *topology.Decision {
	if !d.NoEnds || history.IsFolded(d) || !r.heardFrom[survivor] || !r.history.Names(d, survivor) {
		return d
	}
	for _, g := range open {
		mayWork := !r.covers(g) || r.closedAtPeer(g)
		if mayWork && history.AnyOverlaps(d.Next, g.Range) {
			return d // the replicas of a working range derive the ends (O20)
		}
	}
	for _, other := range r.history.Named(d) {
		if other.Ordinal != survivor && r.mayHaveEnds(other, d) {
			return d
		}
	}
	assumed := *d
	assumed.Ends, assumed.NoEnds, assumed.Margin = nil, false, 0
	for _, e := range r.ends {
		if slices.ContainsFunc(d.Next, func(g topology.Generation) bool { return g.Contains(e.Token()) }) {
			assumed.Ends = append(assumed.Ends, e)
		}
	}
	slices.SortFunc(assumed.Ends, func(a, b topology.LogEnd) int { return topology.CompareLogs(a.Log, b.Log) })
	return &assumed
}

// mayHaveEnds reports whether a replica that d names may yet supply its ends.
func (r *recovery) mayHaveEnds(replica topology.Replica, d *topology.Decision) bool {
	if r.lost[replica.Disk] && !r.members.hasHeir(replica) {
		return false
	}
	if replica.Ordinal == r.cfg.Self {
		return false // d is this broker's copy
	}
	p := r.members.livePeer(replica.Ordinal)
	if p == nil {
		return !r.size.decommissioning(replica.Ordinal)
	}
	if !r.heardFrom[replica.Ordinal] {
		return true // it could learn the assumed ends, which omit its logs
	}
	// Another survivor may lack them too. If it had accepted d, it would have applied d by now.
	hadTime := p.report.at.Sub(p.upSince) >= deriveAfter*r.cfg.FailureTimeout
	return !hadTime || p.report.knows(d)
}

// openAfter returns the generations that the decisions create and do not close.
func openAfter(decisions []topology.Decision) (open []*topology.Generation) {
	for _, d := range decisions {
		open = slices.DeleteFunc(open, func(g *topology.Generation) bool { return slices.Contains(d.Closes, g.ID()) })
		for i := range d.Next {
			open = append(open, &d.Next[i])
		}
	}
	return open
}

// forceEnds raises the ends of d, which closes g, above every offset known to any broker, plus the margin.
func (r *recovery) forceEnds(d *topology.Decision, g *topology.Generation, promises map[topology.Ordinal]topology.Promise) {
	highest := map[topology.LogID]topology.LogEnd{}
	add := func(list ...topology.LogEnd) {
		for _, e := range list {
			if was := highest[e.Log]; g.Contains(e.Token()) {
				e.Start, e.End = max(e.Start, was.Start), max(e.End, was.End)
				highest[e.Log] = e
			}
		}
	}
	add(d.Ends...)
	add(slices.Collect(maps.Values(r.ends))...)
	for _, earlier := range r.history.Decisions() {
		add(earlier.Ends...)
	}
	for _, p := range promises {
		for _, s := range p.States {
			add(topology.LogEnd{Log: s.Log, Layout: s.Layout, Start: s.Start, End: s.HighWatermark})
		}
	}
	// An import gets no margin now, because its source assigns its offsets and can supply them again (M3).
	// A mirror skips the margin when it opens (M10).
	d.Importing = r.cfg.Importing()
	d.DeferredMargin = r.margin
	isDeferred := map[uuid.UUID]bool{}
	for _, id := range d.Importing {
		isDeferred[id] = true
	}
	ends := d.Ends[:0:0]
	for _, e := range highest {
		if !isDeferred[e.Log.Topic] && !e.Log.IsStarts() { // a margin there would delete records (A3)
			e.End += r.margin
		}
		ends = append(ends, e)
	}
	slices.SortFunc(ends, func(a, b topology.LogEnd) int { return topology.CompareLogs(a.Log, b.Log) })
	d.Ends = ends
	r.log(Warn, "forcing range recovery; records stored only on the lost disks are lost",
		about(g.ID(), Field{"logs", len(ends)}, Field{"margin", int64(r.margin)})...)
}
