package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// unwritableReason is the reason of a StepDown that a follower may decline.
const unwritableReason = "disk is not writable"

// handover moves leadership away from a broker that is stopping or cannot write (O8, O19). The leader
// sends StepDown to a follower, and the generation stays open until that follower proposes.
type handover struct {
	*triggers

	resigned     byGeneration[string]    // why this leader cannot continue
	requestedAt  byGeneration[time.Time] // when it last sent StepDown, for a resignation or shutdown
	invitedUntil byGeneration[time.Time] // how long this follower acts on a StepDown
	renewing     byGeneration[bool]      // this leader should succeed itself (P3)
	nextShed     time.Time               // an unwritable leader repeats its requests no earlier
}

func (h *handover) forget(id topology.GenerationID) {
	delete(h.renewing, id)
	delete(h.resigned, id)
	delete(h.requestedAt, id)
	delete(h.invitedUntil, id)
}

// led returns a generation if it is open and this broker leads it, and otherwise nil.
func (h *handover) led(id topology.GenerationID) *topology.Generation {
	if g := h.history.Generation(id); h.history.IsOpen(id) && h.members.leads(g) {
		return g
	}
	return nil
}

// request sends StepDown to the first candidate. It returns false if there is none.
func (h *handover) request(g *topology.Generation, reason string) bool {
	candidates := h.members.candidates(g)
	if len(candidates) > 0 {
		h.requestedAt[g.ID()] = h.now
		h.rpc.call(candidates[0], topology.StepDown{Generation: g.ID(), Reason: reason}, h.cfg.ProposeTimeout, ignoreResponse)
	}
	return len(candidates) > 0
}

// invited handles a leader's StepDown. A broker with the same impairment ignores it.
func (h *handover) invited(req topology.StepDown) {
	isAsUnwritable := req.Reason == unwritableReason && h.members.unwritable
	if !isAsUnwritable && h.history.IsOpen(req.Generation) {
		h.invitedUntil[req.Generation] = h.now.Add(h.turn())
	}
}

func (h *handover) isInvited(g *topology.Generation) bool {
	return h.now.Before(h.invitedUntil[g.ID()]) && g.Leader != h.cfg.Self
}

// resign records that this broker cannot continue to lead a generation.
func (h *handover) resign(id topology.GenerationID, why string) {
	if h.led(id) != nil {
		h.resigned[id] = why
		h.log(Warn, "giving up leadership of a range", about(id, Field{"why", why})...)
	}
}

// renew records that this broker should close a generation that it leads, and lead the next one too.
func (h *handover) renew(id topology.GenerationID) {
	if h.led(id) != nil {
		h.renewing[id] = true
	}
}

// lostMajority resigns if a quorum has been up for a lease. Otherwise that would gain nothing:
// replication resumes with the replicas that return, or reports the loss again.
func (h *handover) lostMajority(id topology.GenerationID) {
	if h.health.Patience > 0 {
		return // this broker's own pauses explain it; its followers take over if they are faster (O22)
	}
	steady := func(r topology.Replica) bool {
		return h.members.available(r) && (r.Ordinal == h.cfg.Self || h.since(h.members.peers[r.Ordinal].upSince) >= h.cfg.Lease)
	}
	if g := h.led(id); g != nil && countReplicas(g, steady) >= h.members.quorum(g) {
		h.resign(id, "no quorum for a lease")
	}
}

// mustCloseItself asks a follower to take over a generation that this broker has resigned. It returns
// true if there is no candidate, or if none has acted within a failure timeout.
func (h *handover) mustCloseItself(g *topology.Generation) bool {
	why := h.resigned[g.ID()]
	if why == "" || !h.members.leads(g) {
		return false
	}
	if at, requested := h.requestedAt[g.ID()]; requested {
		return h.since(at) >= h.cfg.FailureTimeout+h.slack()
	}
	return !h.request(g, why)
}

// shedIfUnwritable hands over the ranges that would accept writes under another leader (O19). Any
// other range stays here, because it still serves reads, commits and deletions. Only writable brokers
// take over or fail back, so leadership cannot move in a circle.
func (h *handover) shedIfUnwritable(open []*topology.Generation) {
	if !h.members.unwritable || h.members.stopping || h.now.Before(h.nextShed) {
		return
	}
	for _, g := range open {
		if !h.members.leads(g) || h.registers[g.ID()] != nil || h.resigned[g.ID()] != "" {
			continue
		}
		writable := slices.DeleteFunc(h.members.candidates(g), func(o topology.Ordinal) bool {
			return h.members.isUnwritable(o) || h.members.peers[o].report.at.IsZero()
		})
		if len(writable) >= topology.Majority(len(g.Replicas)) {
			h.nextShed = h.now.Add(h.cfg.FailureTimeout / 2)
			h.warn("disk is not writable; handing over leadership")
			h.request(g, unwritableReason)
			delete(h.requestedAt, g.ID()) // a later resignation must ask again
		}
	}
}

// sayGoodbye hands over the ranges of a broker that is shutting down.
func (h *handover) sayGoodbye() {
	if !h.members.stopping {
		return
	}
	for _, g := range h.history.Open() {
		if h.members.leads(g) && h.members.hasQuorum(g) && h.since(h.requestedAt[g.ID()]) >= h.cfg.FailureTimeout/2 {
			h.request(g, "goodbye")
		}
	}
}

// complete reports whether a broker that is shutting down has handed over all that it can.
func (h *handover) complete() bool {
	return h.members.stopping && !slices.ContainsFunc(h.history.Open(), func(g *topology.Generation) bool {
		return h.members.leads(g) && h.members.hasQuorum(g) && slices.ContainsFunc(g.Replicas[1:], h.members.canLead)
	})
}
