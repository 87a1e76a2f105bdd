package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A join is one decision that closes two neighbors (O10). Each has a register of its own, and Paxos
// protects only one register, so a joint decision needs more rules. testdata/join.trace shows one.
//
//  1. Drains and failbacks give the neighbors the same leader and replicas. That leader then starts a
//     joint attempt (scaler.joinWith).
//  2. A replica promises and accepts a joint ballot in both registers or in neither, with one write.
//  3. A later proposer may find the joint decision in one register. It starts again with a joint
//     attempt, to see both registers at one ballot (escalate).
//  4. If the decision is the highest accepted one in both, it may be final, and the proposer adopts it.
//     A quorum that accepted it did so in both, and any later ballot in either register saw it there.
//  5. Otherwise it is void, and the generations are closed separately (resolveJoint). It is also void
//     once another decision is known to have closed one of them (isVoid).

func (c *change) isJoint() bool { return len(c.closes) == 2 }

// neighbor returns the generation of a joint change that is not the primary one.
func (c *change) neighbor() *topology.Generation { return &c.closes[1-c.primary] }

// generationOf returns the closing generation that a log belongs to.
func (c *change) generationOf(log topology.LogID, layout topology.Layout) topology.GenerationID {
	if c.isJoint() && c.neighbor().Contains(layout.Token(log.Partition)) {
		return c.neighbor().ID()
	}
	return c.gen().ID()
}

func closesOne(d *topology.Decision) bool { return d != nil && len(d.Closes) == 1 }
func closesTwo(d *topology.Decision) bool { return d != nil && len(d.Closes) > 1 }

// resolveJoint returns the accepted decision that a joint attempt must consider, or nil. Unless both
// registers agree, it first narrows the attempt to one generation.
func (p *proposer) resolveJoint(at *attempt) *topology.Decision {
	own := at.highestAccepted(at.primary)
	other := at.highestAccepted(1 - at.primary)
	sameDecision := own != nil && other != nil && own.Tx == other.Tx
	freeToJoin := own == nil && other == nil && at.reason == reasonJoin
	if sameDecision || freeToJoin {
		return own
	}
	if closesOne(other) && !closesOne(own) { // a decision for one generation alone is completed first
		own = other
		at.primary = 1 - at.primary
	}
	dropped := at.neighbor().ID()
	delete(p.attempts, dropped)
	p.backoff.scheduleFinish(dropped) // it stays sealed, and needs an attempt of its own
	at.narrow()
	if closesTwo(own) && slices.Contains(own.Closes, dropped) {
		return nil // it is void
	}
	return own
}

// narrow reduces a joint attempt, and its promises, to the primary generation.
func (at *attempt) narrow() {
	for o, p := range at.promises {
		p.Accepted = p.Joint[at.primary]
		p.Joint = nil
		p.States = slices.DeleteFunc(slices.Clone(p.States), func(s topology.LogState) bool {
			return !at.gen().Contains(s.Layout.Token(s.Log.Partition))
		})
		at.promises[o] = p
	}
	at.closes = []topology.Generation{*at.gen()}
	at.primary = 0
	if at.reason == reasonJoin {
		at.reason = reasonFinish
	}
}

// isVoid reports whether another decision has closed the generation that d would join with own.
func (p *proposer) isVoid(d *topology.Decision, own topology.GenerationID) bool {
	return slices.ContainsFunc(d.Closes, func(id topology.GenerationID) bool {
		closer := p.history.ClosedBy(id)
		closedByAnother := closer != nil && closer.Tx != d.Tx
		return id != own && (closedByAnother || p.history.Pruned(id))
	})
}

// escalate replaces an attempt that found the joint decision d with one for both of its generations.
func (p *proposer) escalate(at *attempt, d *topology.Decision) {
	joint := &change{reason: reasonFinish, primary: slices.Index(d.Closes, at.gen().ID()), heirs: at.heirs}
	if at.reason.is(forced) {
		joint.reason = at.reason
	}
	for _, id := range d.Closes {
		g := p.history.Generation(id)
		if g == nil {
			p.fail(at, "a joint decision names an unknown generation")
			p.gossiper.fetchFromAll()
			return
		}
		joint.closes = append(joint.closes, *g)
	}
	p.fail(at, "a joint decision was accepted")
	p.start(joint)
}
