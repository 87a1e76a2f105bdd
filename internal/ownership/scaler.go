package ownership

import (
	"cmp"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// splitRetry is how often a new broker repeats SplitStart.
	splitRetry = 200 * time.Millisecond
	// releaseTimeouts is for how many failure timeouts a decommissioning broker waits for a dead peer.
	releaseTimeouts = 10
)

// scaler finds the splits (O9), drains and joins (O10) that move the ring toward the placement. split.go
// and join.go describe how they are carried out.
type scaler struct {
	*triggers

	splits      map[topology.Ordinal]splitRequest // received by this leader
	nextRequest time.Time                         // when this broker next sends SplitStart
	drainSince  byGeneration[time.Time]           // since when another broker should have drained it
}

// splitRequest is a broker's pending request to split off its natural ranges.
type splitRequest struct {
	disk, incarnation uuid.UUID // the request is void if the broker has others now
	until             time.Time // it expires then, unless the broker repeats it
}

func (s *scaler) forget(id topology.GenerationID) { delete(s.drainSince, id) }
func (s *scaler) cancelSplit(o topology.Ordinal)  { delete(s.splits, o) }

// requestSplits sends SplitStart to the leader of each generation that has the start of one of this
// broker's natural ranges inside it. That leader may be this broker.
func (s *scaler) requestSplits(open []*topology.Generation) {
	if s.members.departing() || s.now.Before(s.nextRequest) {
		return
	}
	for _, g := range open {
		if _, ok := s.planner.splitPoint(g, s.cfg.Self); ok && s.members.isUp(g.Leader) && s.members.isFit() {
			s.nextRequest = s.now.Add(splitRetry)
			size := s.size.current()
			req := topology.SplitStart{Ordinal: s.cfg.Self, Disk: s.cfg.Disk, Run: s.cfg.Run, Size: size.N, Epoch: size.Epoch}
			s.rpc.call(g.Leader, req, s.cfg.ProposeTimeout, ignoreResponse)
		}
	}
}

func (s *scaler) splitRequested(req topology.SplitStart) {
	s.size.observe(req.Size, req.Epoch)
	if !s.size.decommissioning(req.Ordinal) {
		s.splits[req.Ordinal] = splitRequest{req.Disk, req.Run, s.now.Add(2 * s.cfg.FailureTimeout)}
	}
}

// wantsSplit reports whether broker o has asked recently, and is still up in the same incarnation.
func (s *scaler) wantsSplit(o topology.Ordinal) bool {
	req, p := s.splits[o], s.members.livePeer(o)
	return s.now.Before(req.until) && (o == s.cfg.Self && req.disk == s.cfg.Disk && req.incarnation == s.cfg.Run ||
		p != nil && !p.stopping && req.disk == p.info.Disk && req.incarnation == p.info.Run)
}

// splitFor returns the split of g that this broker should start now, or nil. It splits from the end, so
// that the part that changes hands seldom has to be split again.
func (s *scaler) splitFor(g *topology.Generation) *change {
	if !s.members.leads(g) || s.registers[g.ID()] != nil {
		return nil
	}
	inside := s.planner.placement().Inside(g.Range)
	changesHands := slices.ContainsFunc(inside, func(r placement.Range) bool {
		return r.Leader() != s.cfg.Self && s.wantsSplit(r.Leader())
	})
	if !changesHands && s.planner.awaitsZones() {
		return nil
	}
	for _, r := range slices.Backward(inside) {
		if o := r.Leader(); s.wantsSplit(o) && s.members.feasible(s.planner.split(g, o)...) {
			return &change{reason: reasonSplit, closes: []topology.Generation{*g}, splitFor: o}
		}
	}
	return nil
}

// shouldDrain reports whether this broker should close g because it names a decommissioning broker.
// That is the leader's job. If the leader is decommissioning too, the placement's candidates step in
// one after another, even if they are not replicas.
func (s *scaler) shouldDrain(g *topology.Generation) bool {
	id := g.ID()
	switch {
	case !s.size.namesDecommissioning(g):
		delete(s.drainSince, id)
		return false
	case g.Leader == s.cfg.Self:
		if !s.members.leads(g) && (s.members.votes(g) || slices.ContainsFunc(g.Replicas[1:], s.members.canLead)) {
			return false // the rules for a new incarnation or disk apply
		}
	case !s.size.decommissioning(g.Leader) && !s.detector.abandoned(g):
		return false // the leader drains it, or a follower fails over (O8)
	default:
		s.drainSince[id] = cmp.Or(s.drainSince[id], s.now)
		if s.since(s.drainSince[id]) < time.Duration(s.drainRank(g))*(s.openTime()+s.turn()) {
			return false
		}
	}
	next := s.planner.successor(reasonDrain, *g)
	return !s.size.namesDecommissioning(&next) && s.members.feasible(next)
}

// restartTurns restarts the candidates' turns if d has drained a generation. A candidate drains one
// generation after another, and one that stepped in meanwhile would only outbid it.
func (s *scaler) restartTurns(d *topology.Decision) {
	for _, id := range d.Closes {
		if g := s.history.Generation(id); g != nil && s.size.namesDecommissioning(g) {
			clear(s.drainSince)
		}
	}
}

// drainRank returns how many live brokers get their turn to drain g before this one. Its replicas come
// first, because any other leader serves no group or queue until it has copied the internal logs. Brokers
// that do not keep up come last (O24), but get a turn, so that the drain ends.
func (s *scaler) drainRank(g *topology.Generation) int {
	var replicas, others, behind []topology.Ordinal
	for _, o := range s.planner.placement().Candidates(g.Start) {
		_, isReplica := g.Replica(o)
		switch {
		case !s.members.isUp(o):
		case !s.members.keepsUp(o):
			behind = append(behind, o)
		case isReplica:
			replicas = append(replicas, o)
		default:
			others = append(others, o)
		}
	}
	return slices.Index(slices.Concat(replicas, others, behind), s.cfg.Self)
}

// joinWith returns the join of g and the generation after it, if this broker should start that now.
func (s *scaler) joinWith(g *topology.Generation) *change {
	if !s.members.leads(g) || s.registers[g.ID()] != nil || s.planner.placement().At(g.End).Start == g.End {
		return nil
	}
	if s.planner.awaitsZones() {
		return nil
	}
	for _, next := range s.history.Open() {
		if next.Start != g.End {
			continue
		}
		id := next.ID()
		idle := s.registers[id] == nil && s.proposer.attempts[id] == nil && !s.backoff.waiting(id) && s.backoff.settled(id)
		alike := s.members.leads(next) && sameReplicas(g.Replicas, next.Replicas)
		if idle && alike && s.members.feasible(s.planner.successor(reasonJoin, *g, *next)) {
			return &change{reason: reasonJoin, closes: []topology.Generation{*g, *next}}
		}
	}
	return nil
}

// releasedByPeers reports whether every peer has confirmed, under the current size, that it does not
// need this broker. Decommissioning peers count too, because one may stay after all and complete a
// decision that names this broker. Each must also know every decision, since only the brokers that a
// decision names hold its log ends (O13).
func (s *scaler) releasedByPeers() bool {
	size, timeout := s.size.current(), releaseTimeouts*s.cfg.FailureTimeout
	for o := range topology.Ordinal(size.N) {
		if s.members.livePeer(o) == nil {
			return false
		}
	}
	for _, d := range s.disks.known {
		switch p := s.members.peers[d.Ordinal]; {
		case d.Superseded || d.Ordinal == s.cfg.Self:
		case p != nil && p.up:
			r := &p.report
			if s.since(r.at) > 3*s.cfg.DigestInterval || r.size != size || !slices.Equal(r.open, s.history.OpenIDs()) ||
				slices.Contains(r.pinned, s.cfg.Self) {
				return false
			}
		case p != nil && s.since(p.downSince) < timeout, s.since(s.started) < timeout:
			// A peer that stopped while it was still named needs the ends of the decisions that replaced it.
			if p == nil || !p.stopping || p.report.size != size || slices.Contains(p.report.pinned, d.Ordinal) {
				return false
			}
		}
	}
	return true
}
