package ownership

import (
	"cmp"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// stableTenure is how long a broker must lead a range before its earlier losses are forgotten.
const stableTenure = time.Minute

// maxCatchUpWait bounds how long a failback waits without progress for the internal logs, which may be
// unavailable.
const maxCatchUpWait = time.Minute

// policy decides when this broker proposes (O7-O10). It runs at the end of every Step and reads only
// the current state, so the order of events does not matter.
type policy struct {
	*triggers

	tenures map[token.Token]tenure // of the ranges that this incarnation has led, by start

	catchUpProgress int64     // the last value of Config.CatchUpProgress
	progressAt      time.Time // when that last changed
}

// tenure delays failback for a broker that keeps losing a range, since each change stalls producers.
type tenure struct {
	since      time.Time // zero while another broker leads
	losses     int       // consecutive
	failbackAt time.Time // this broker takes the range back no earlier
}

// relevant returns the open generations on which this broker may act. Any broker may force a recovery.
func (p *policy) relevant() []*topology.Generation {
	if p.recovery.requested() || !p.history.Formed() {
		return p.history.Open()
	}
	return p.planner.relevant()
}

// run starts the attempts that are due, and sends the requests that make other brokers propose.
func (p *policy) run() {
	if progress := p.cfg.CatchUpProgress(); progress != p.catchUpProgress {
		p.catchUpProgress = progress
		p.progressAt = p.now
	}
	relevant := p.relevant()
	// Voluntary changes run one at a time, so those that a decommissioning broker waits for come first.
	for _, draining := range [...]bool{true, false} {
		for _, g := range relevant {
			if p.size.namesDecommissioning(g) == draining {
				p.detector.watch(g)
				if c := p.next(g); c != nil {
					p.proposer.start(c)
				}
			}
		}
	}
	p.scaler.requestSplits(relevant)
	p.handover.sayGoodbye()
	p.handover.shedIfUnwritable(relevant)
}

// next returns the change of g that this broker should start now, or nil.
func (p *policy) next(g *topology.Generation) *change {
	switch id := g.ID(); {
	case p.proposer.attempts[id] != nil || p.backoff.waiting(id) || p.deriver.pending[id] != nil:
		return nil
	case p.shouldResume(g):
		return &change{reason: reasonPowerLoss, closes: []topology.Generation{*g}, heirs: p.members.heirs(g)}
	case p.recovery.shouldForce(g):
		return &change{reason: reasonRecover, closes: []topology.Generation{*g}, heirs: p.members.heirs(g)}
	case !p.members.hasQuorum(g) || p.members.departing(): // R4
		return nil
	}
	why := p.reasonToLead(g)
	due := why != reason{}
	urgent := due && (!why.is(voluntary) || p.detector.leaderFailed(g))
	// A broker truncates and opens generations one after another, so concurrent changes would keep each
	// range closed for longer. A change of a range that still takes writes therefore waits (O7).
	busy := len(p.proposer.attempts) > 0 || !p.backoff.settled(g.ID())
	if busy && !urgent {
		return nil
	}
	if due {
		return &change{reason: why, closes: []topology.Generation{*g}}
	}
	return cmp.Or(p.scaler.splitFor(g), p.scaler.joinWith(g))
}

// reasonToLead returns why this broker should close g and lead its successor, or the zero reason. The
// first case that applies wins. reason.go explains each.
func (p *policy) reasonToLead(g *topology.Generation) reason {
	if !p.members.votes(g) {
		_, otherDisk := g.Replica(p.cfg.Self) // then the leader names the new disk (O12)
		switch {
		case p.scaler.shouldDrain(g):
			return reasonDrain
		case !otherDisk && p.shouldFailBack(g) && p.members.feasible(p.planner.successor(reasonReturn, *g)):
			return reasonReturn
		}
		return reason{}
	}
	switch r := p.registers[g.ID()]; {
	case r != nil && r.copying != nil: // another proposer is making progress
	case g.Leader == p.cfg.Self && g.Run != p.cfg.Run:
		return reasonRestart
	case p.handover.isInvited(g):
		return reasonGoodbye
	case p.detector.shouldFailOver(g):
		return reasonFailover
	case p.followerHasNewDisk(g):
		return reasonNewDisk
	case p.handover.mustCloseItself(g):
		return reason{name: p.handover.resigned[g.ID()]}
	case r == nil && p.scaler.shouldDrain(g):
		return reasonDrain
	case p.shouldFailBack(g):
		return reasonReturn
	case r != nil && p.backoff.shouldFinish(r):
		return reasonFinish
	case r == nil && p.shouldRestoreReplicas(g):
		return reasonReplicas
	case r == nil && p.shouldAddRecoveredReplicas(g):
		return reasonReplicas
	case r == nil && p.handover.renewing[g.ID()]:
		return reasonCatchUp
	}
	return reason{}
}

func (p *policy) followerHasNewDisk(g *topology.Generation) bool {
	return p.members.leads(g) && slices.ContainsFunc(g.Replicas[1:], func(r topology.Replica) bool {
		return p.members.hasNewDisk(r)
	})
}

// stablePeer returns a peer if it has been up for the failback delay, and otherwise nil.
func (p *policy) stablePeer(o topology.Ordinal) *peer {
	if peer := p.members.livePeer(o); peer != nil && p.since(peer.upSince) >= p.cfg.ReturnDelay {
		return peer
	}
	return nil
}

// shouldFailBack reports whether this broker should take over g as its natural leader (O8). Both it
// and the current leader must be stable. This broker must also measure as healthy (O22) and keep up (O24).
func (p *policy) shouldFailBack(g *topology.Generation) bool {
	if g.Leader == p.cfg.Self || p.members.unwritable || p.planner.placement().At(g.Start).Leader() != p.cfg.Self {
		return false
	}
	if p.registers[g.ID()] != nil || p.since(p.awake) < p.cfg.ReturnDelay || !p.members.isFit() {
		return false
	}
	if p.detector.isSilent(g) { // if the leader has not failed, this broker's data connections have
		return false
	}
	if p.awaitsInternalLogs(g) {
		return false
	}
	leader := p.stablePeer(g.Leader)
	return !p.now.Before(p.tenures[g.Start].failbackAt) && leader != nil
}

// awaitsInternalLogs reports whether this broker is copying the internal logs of g, or will once it
// has been made a follower. As the leader, it could serve no group or queue meanwhile.
func (p *policy) awaitsInternalLogs(g *topology.Generation) bool {
	waited := p.backoff.age(g.ID())
	if p.members.votes(g) {
		stalled := min(waited, p.since(p.progressAt))
		return !p.cfg.CaughtUp(g.ID()) && stalled < maxCatchUpWait
	}
	if p.size.namesDecommissioning(g) && slices.ContainsFunc(g.Replicas, p.members.canLead) {
		return true // a drain adds this broker
	}
	return waited < maxCatchUpWait && p.wasRecovered(g) // see shouldAddRecoveredReplicas
}

// wasRecovered reports whether an operator has forced a recovery of a part of g's range (O17). Its
// logs then have margins, which make a first copy slow.
func (p *policy) wasRecovered(g *topology.Generation) bool {
	return slices.ContainsFunc(p.history.Decisions(), func(d *topology.Decision) bool {
		return d.Next[0].Reason == reasonRecover.name && history.AnyOverlaps(d.Next, g.Range)
	})
}

// shouldRestoreReplicas reports whether this broker is g's natural leader and should replace its
// followers with the natural ones, which have all been up for a while (R4).
func (p *policy) shouldRestoreReplicas(g *topology.Generation) bool {
	natural := p.planner.placement().At(g.Start).Replicas
	if !p.members.leads(g) || natural[0] != p.cfg.Self || p.planner.awaitsZones() {
		return false
	}
	same := len(natural) == len(g.Replicas)
	for _, o := range natural[1:] {
		if peer := p.stablePeer(o); peer == nil || peer.stopping {
			return false
		}
		_, named := g.Replica(o)
		same = same && named
	}
	return !same
}

// shouldAddRecoveredReplicas reports whether this broker leads a recovered range in place of its natural
// leader, and should make a natural replica its follower (O8). A recovery drops the lost replicas, so
// the natural leader could otherwise copy the internal logs only after it has taken the range.
func (p *policy) shouldAddRecoveredReplicas(g *topology.Generation) bool {
	natural := p.planner.placement().At(g.Start).Replicas
	if !p.members.leads(g) || natural[0] == p.cfg.Self || p.planner.awaitsZones() {
		return false
	}
	for _, o := range natural {
		_, isNamed := g.Replica(o)
		peer := p.stablePeer(o)
		if isNamed || peer == nil || peer.stopping || !p.wasRecovered(g) {
			continue
		}
		next := p.planner.successor(reasonReplicas, *g)
		if _, wouldBeNamed := next.Replica(o); wouldBeNamed {
			return true
		}
	}
	return false
}

// recordTenures records the ranges that d gives to this incarnation or takes from it.
func (p *policy) recordTenures(d *topology.Decision) {
	for i := range d.Next {
		g := &d.Next[i]
		if t := p.tenures[g.Start]; g.Leader == p.cfg.Self && g.Run == p.cfg.Run {
			t.since = p.now
			p.tenures[g.Start] = t
		} else if !t.since.IsZero() {
			if p.since(t.since) >= stableTenure {
				t.losses = 0
			}
			p.tenures[g.Start] = tenure{losses: t.losses + 1, failbackAt: p.now.Add(p.cfg.ReturnDelay << min(t.losses, 5))}
		}
	}
}
