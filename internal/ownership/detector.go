package ownership

import (
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// A follower's verdict on a leader holds for verdictTTL, and is requested again after verdictRetry.
	verdictTTL   = time.Second
	verdictRetry = 50 * time.Millisecond

	// restartGrace is how long followers let a restarted leader close its old generation itself. Two
	// proposers would only delay each other.
	restartGrace = 150 * time.Millisecond
)

// detector judges whether the leader of a generation has failed (O8).
type detector struct {
	*knowledge

	silentSince byGeneration[time.Time]     // when replication reported missing heartbeats
	downSince   byGeneration[time.Time]     // when leaderFailed became true
	suspicions  map[suspicionKey]*suspicion // dropped when the leader comes up
}

// suspicionKey names a leader and the follower that is asked about it. A leader's ranges have
// different followers, and one follower's response says nothing about the other ranges.
type suspicionKey struct{ leader, witness topology.Ordinal }

// suspicion is the latest AskUp request to a follower.
type suspicion struct {
	pending bool      // the request is in flight
	at      time.Time // of the request or its response
	down    bool      // the follower agreed; never set while pending
}

func (d *detector) setSilent(ev LeaderSilent) {
	if ev.Silent && d.history.IsOpen(ev.Gen) {
		d.silentSince[ev.Gen] = d.now
	} else {
		delete(d.silentSince, ev.Gen)
	}
}

// isSilent reports whether the leader of g has sent nothing for longer than this broker's own pauses
// could explain.
func (d *detector) isSilent(g *topology.Generation) bool {
	since, silent := d.silentSince[g.ID()]
	return silent && d.since(since) >= d.health.Patience
}

func (d *detector) forget(id topology.GenerationID) {
	delete(d.silentSince, id)
	delete(d.downSince, id)
}

func (d *detector) peerCameUp(o topology.Ordinal) {
	maps.DeleteFunc(d.suspicions, func(k suspicionKey, _ *suspicion) bool { return k.leader == o })
}

// diagnose returns why the peer that leads g cannot do so, or "". A certain failure needs no second
// opinion.
func (d *detector) diagnose(g *topology.Generation) (why string, certain bool) {
	switch p := d.members.peers[g.Leader]; {
	case p == nil:
		return "not seen since this broker started", false
	case p.up && p.info.Disk != g.Replicas[0].Disk: // O12
		return "running with a different disk", true
	case p.up && p.info.Run != g.Run: // O15
		return "restarted", true
	case p.stopping:
		return "shutting down", true
	case d.outperformed(g): // that verdict already rests on the measurements of a second broker
		return "impaired: " + string(d.health.Impaired[g.Leader].Cause), true
	case d.leaderStaysBehind(g): // so does this one
		return "does not keep up as a follower", true
	case !p.up:
		return "down", false
	case d.isSilent(g):
		return "no heartbeat received", false
	}
	return "", false
}

// outperformed reports whether the leader of g is impaired while its followers form a healthy quorum (O22).
func (d *detector) outperformed(g *topology.Generation) bool {
	if _, impaired := d.health.Impaired[g.Leader]; !impaired {
		return false
	}
	healthy := countReplicas(g, func(r topology.Replica) bool {
		return d.members.canLead(r) && d.members.isHealthy(r.Ordinal)
	})
	return healthy >= topology.Majority(len(g.Replicas))
}

// leaderFailed reports whether this broker considers the leader of g unable to lead it.
func (d *detector) leaderFailed(g *topology.Generation) bool {
	if g.Leader == d.cfg.Self {
		return !d.members.leads(g)
	}
	if d.members.peers[g.Leader] == nil { // the connection may not be established yet
		return d.since(d.started) >= d.cfg.FailureTimeout
	}
	why, _ := d.diagnose(g)
	return why != ""
}

// watch records since when the leader of g has failed.
func (d *detector) watch(g *topology.Generation) {
	if _, known := d.downSince[g.ID()]; !d.leaderFailed(g) {
		delete(d.downSince, g.ID())
	} else if !known {
		d.downSince[g.ID()] = d.now
	}
}

// handingOver reports whether the leader of g has said goodbye and still responds.
func (d *detector) handingOver(g *topology.Generation) bool {
	p := d.members.livePeer(g.Leader)
	return p != nil && p.stopping && p.info.Run == g.Run && !d.isSilent(g)
}

// abandoned reports whether the leader of g has been down for a while and no follower can take over.
func (d *detector) abandoned(g *topology.Generation) bool {
	since, down := d.downSince[g.ID()]
	return down && d.since(since) >= d.cfg.FailureTimeout && !slices.ContainsFunc(g.Replicas[1:], d.members.canLead)
}

// shouldFailOver reports whether the leader of g has failed and it is this follower's turn. Each
// candidate gets two failure timeouts before the next one steps in.
func (d *detector) shouldFailOver(g *topology.Generation) bool {
	if g.Leader == d.cfg.Self || !d.leaderFailed(g) || d.justRestarted(g) {
		return false
	}
	rank := slices.Index(d.members.candidates(g), d.cfg.Self)
	if d.since(d.downSince[g.ID()]) < time.Duration(rank)*d.turn() {
		return false
	}
	_, certain := d.diagnose(g)
	return certain || d.witnessAgrees(g)
}

func (d *detector) justRestarted(g *topology.Generation) bool {
	p := d.members.livePeer(g.Leader)
	return p != nil && !p.stopping && p.info.Disk == g.Replicas[0].Disk && p.info.Run != g.Run && d.since(p.upSince) < restartGrace
}

// witnessAgrees reports whether g's other live follower also sees the leader as down, so that a
// follower with a broken link does not take over. No response counts as disagreement.
//
// Without a witness, this follower may be the one that is cut off, and the leader may still have a
// quorum. A leader that has none asks to be replaced, so only a sole voter acts on its own.
func (d *detector) witnessAgrees(g *topology.Generation) bool {
	i := slices.IndexFunc(g.Replicas, func(r topology.Replica) bool {
		return r.Ordinal != d.cfg.Self && r.Ordinal != g.Leader && d.members.available(r)
	})
	if i < 0 {
		return d.members.quorum(g) == 1
	}
	key := suspicionKey{g.Leader, g.Replicas[i].Ordinal}
	s := d.suspicions[key]
	if s == nil {
		s = &suspicion{}
		d.suspicions[key] = s
	}
	if s.down && d.since(s.at) < verdictTTL {
		return true
	}
	if !s.pending && d.since(s.at) >= verdictRetry {
		*s = suspicion{pending: true, at: d.now}
		d.rpc.call(key.witness, topology.AskUp{About: g.Leader}, d.cfg.ProposeTimeout/2+d.health.Patience, func(resp any, err error) {
			up, ok := resp.(topology.Up)
			*s = suspicion{at: d.now, down: ok && err == nil && !up.Up}
		})
	}
	return false
}

// seesUp is this broker's response to AskUp.
func (d *detector) seesUp(o topology.Ordinal) bool {
	if p := d.members.livePeer(o); p == nil || p.stopping {
		return o == d.cfg.Self
	}
	return !slices.ContainsFunc(d.history.Open(), func(g *topology.Generation) bool { return g.Leader == o && d.isSilent(g) })
}
