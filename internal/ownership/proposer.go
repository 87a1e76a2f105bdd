package ownership

import (
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxProtectedFailures is how many failed attempts a proposer may have before it stops reporting
// progress, so that one that cannot succeed does not hold back the others.
const maxProtectedFailures = 2

// proposer is the Paxos proposer (O1-O4). It takes each attempt through three files:
//
//  1. propose.go collects promises from a quorum, which seals the generation.
//  2. decide.go adopts a decision that a promiser has accepted, or else makes one.
//  3. accept.go collects acceptances from a quorum, and commits.
//
// This file has what they share: starting and ending an attempt, calling replicas and counting votes.
// An attempt may fail at any point. Nothing is undone then, and the next attempt starts at step 1.
//
// A response counts only while its attempt is running and in the phase that sent the request.
type proposer struct {
	*protocol

	// attempts has the running attempts, at most one for each generation. A joint attempt is listed
	// under both of its generations. Only the proposer modifies the map.
	attempts byGeneration[*attempt]
	// round is the highest in any ballot that this broker has used or seen. It never decreases. A restart
	// restores it from the stored ballots, and the new incarnation keeps later ballots unique (O4).
	round uint64

	onSplitFailed func(topology.Ordinal) // drops that broker's request for a split
}

func (p *proposer) observe(b topology.Ballot) { p.round = max(p.round, b.Round) }

func (p *proposer) running(at *attempt) bool { return p.attempts[at.gen().ID()] == at }

func (p *proposer) inPhase(at *attempt, ph phase) bool { return p.running(at) && at.phase == ph }

// start begins an attempt with a new ballot. The primary generation must have no attempt.
func (p *proposer) start(c *change) {
	p.round++
	at := &attempt{
		change:   *c,
		ballot:   topology.Ballot{Round: p.round, Ordinal: p.cfg.Self, Run: p.cfg.Run},
		deadline: p.now.Add(2 * p.callTimeout(c.gen())),
		reportAt: p.now.Add(p.cfg.FinishWait / 2),
		excluded: map[topology.Ordinal]string{},
		promises: map[topology.Ordinal]topology.Promise{},
		present:  map[topology.Ordinal]uuid.UUID{p.cfg.Self: p.cfg.Disk},
		probing:  map[topology.Ordinal]bool{},
		accepts:  map[topology.Ordinal]bool{},
	}
	for _, g := range at.closes {
		if other := p.attempts[g.ID()]; other != nil {
			p.fail(other, "superseded by a joint attempt")
		}
		p.attempts[g.ID()] = at
	}
	if at.reason == reasonSplit && at.splitFor != p.cfg.Self {
		p.invite(at)
	} else {
		p.requestPromises(at)
	}
}

// quorum returns how many votes an attempt needs in each phase. That is normally a majority.
func (p *proposer) quorum(at *attempt) int {
	g := at.gen()
	_, majorityLost := p.members.remaining(g)
	switch {
	case at.reason == reasonPowerLoss: // without an operator's word, no replica may be missing (O21)
		return len(g.Replicas)
	case at.reason == reasonRecover && majorityLost: // all remaining replicas and live heirs (O17)
		return max(1, countReplicas(g, func(r topology.Replica) bool { return p.hasVote(at, r) }))
	}
	return p.members.quorum(g)
}

// hasVote reports whether a replica's vote counts. One that was superseded after it voted has none (O12).
func (p *proposer) hasVote(at *attempt, r topology.Replica) bool {
	return !p.disks.superseded(r) || slices.Contains(at.heirs, r)
}

// isQuorum reports whether the votes, which are promises or acceptances, complete a phase.
func isQuorum[V any](p *proposer, at *attempt, votes map[topology.Ordinal]V) bool {
	return p.quorum(at) <= countReplicas(at.gen(), func(r topology.Replica) bool {
		_, voted := votes[r.Ordinal]
		return voted && p.hasVote(at, r)
	})
}

// sender sends the request of a voting phase to one replica, and handles its response.
type sender func(at *attempt, to topology.Ordinal)

// broadcast starts a voting phase. Peers come first, so that they work while this broker persists.
func (p *proposer) broadcast(at *attempt, ph phase, send sender) {
	at.phase = ph
	at.deadline = p.now.Add(p.callTimeout(at.gen()) + 3*p.cfg.ProposeTimeout + p.slack())
	clear(at.excluded)
	for _, r := range at.gen().Replicas {
		heirVotes := at.reason.is(forced) && p.members.hasHeir(r)
		if why := p.members.whyUnavailable(r); why != "" && !heirVotes {
			at.excluded[r.Ordinal] = why
		} else if r.Ordinal != p.cfg.Self {
			send(at, r.Ordinal)
		}
	}
	if _, isReplica := at.gen().Replica(p.cfg.Self); isReplica {
		send(at, p.cfg.Self)
	}
	p.failIfHopeless(at)
}

// callTimeout grows with each failed attempt on g, because many logs or a slow disk can outlast a round.
func (p *proposer) callTimeout(g *topology.Generation) time.Duration {
	retries := time.Duration(min(p.backoff.failures(g.ID()), 4))
	return p.roundTimeout() + retries*p.cfg.ProposeTimeout
}

// callReplica requests a vote. If the call times out while the replica is up, it is repeated with the
// same ballot (O4), because a new ballot would discard the replica's work.
func (p *proposer) callReplica(at *attempt, to topology.Ordinal, req any, done responseHandler) {
	phase := at.phase
	sent := p.now
	timeout := p.callTimeout(at.gen())
	p.rpc.call(to, req, timeout, func(resp any, err error) {
		timedOut := err != nil && p.since(sent) > timeout/2
		if timedOut && p.inPhase(at, phase) && p.members.isUp(to) {
			p.callReplica(at, to, req, done)
		} else {
			done(resp, err)
		}
	})
}

// rejected handles a negative vote. A replica that is behind gets the missing decisions and a resend.
func (p *proposer) rejected(at *attempt, from topology.Ordinal, no rejection, resend sender) {
	switch phase := at.phase; no.outcome {
	case topology.OutcomeHigher:
		p.fail(at, "a higher ballot was promised")
	case topology.OutcomeClosed:
		p.learner.learnAll(no.known)
		if p.running(at) { // the closing decision was not among them
			p.fail(at, "already closed by another broker")
			p.gossiper.fetch(from)
		}
	case topology.OutcomeUnknown:
		p.announcer.announce(from, func() {
			if p.inPhase(at, phase) {
				resend(at, from)
			}
		}, p.history.Chain(no.have, at.closes)...)
	default:
		p.exclude(at, from, string(no.outcome)+" "+no.text)
	}
}

// exclude continues an attempt without a replica.
func (p *proposer) exclude(at *attempt, o topology.Ordinal, why string) {
	at.excluded[o] = why
	p.failIfHopeless(at)
	p.checkPromises(at)
}

func (p *proposer) failIfHopeless(at *attempt) {
	if len(at.gen().Replicas)-len(at.excluded) < p.quorum(at) {
		p.fail(at, "too few replicas responded")
	}
}

// forget ends the attempt on a generation, if there is one.
func (p *proposer) forget(id topology.GenerationID) {
	if at := p.attempts[id]; at != nil {
		for _, g := range at.closes {
			delete(p.attempts, g.ID())
		}
	}
}

// fail ends an attempt and delays the next one. The replicas that have promised stay sealed.
func (p *proposer) fail(at *attempt, why string) {
	if !p.running(at) {
		return
	}
	for _, g := range at.closes {
		delete(p.attempts, g.ID())
		p.backoff.failed(g.ID())
	}
	fields := about(at.gen().ID(), Field{"why", why})
	for _, o := range sortedOrdinals(at.excluded) {
		fields = append(fields, Field{fmt.Sprintf("broker%d", o), at.excluded[o]})
	}
	if p.backoff.failures(at.gen().ID()) >= warnAfterFailures {
		p.warn("repeatedly failed to close a generation; will retry", fields...)
	}
	p.log(Debug, "failed to close a generation", fields...)
}

// preempt fails the attempt on a generation if this broker's acceptor has promised a higher ballot.
func (p *proposer) preempt(id topology.GenerationID, promised topology.Ballot) {
	if at := p.attempts[id]; at != nil && at.ballot.Compare(promised) < 0 {
		p.fail(at, "preempted by a higher ballot")
	}
}

// checkDeadlines fails the attempts that take too long, and resumes those whose wait is over.
func (p *proposer) checkDeadlines() {
	for _, id := range sortedIDs(p.attempts) {
		switch at := p.attempts[id]; {
		case at == nil: // it was joint, and has ended
		case !p.now.Before(at.deadline):
			p.fail(at, "timed out")
		default:
			p.reportProgress(at)
			p.checkPromises(at)
		}
	}
}

// reportProgress notifies the replicas that a long attempt is still running, so that they do not outbid
// it (O7).
func (p *proposer) reportProgress(at *attempt) {
	if p.now.Before(at.reportAt) || p.backoff.failures(at.gen().ID()) > maxProtectedFailures {
		return
	}
	at.reportAt = p.now.Add(p.cfg.FinishWait / 2)
	d := p.gossiper.digest()
	d.Proposing = at.ballot
	for _, r := range at.gen().Replicas {
		if r.Ordinal != p.cfg.Self && p.members.available(r) {
			p.rpc.call(r.Ordinal, d, p.cfg.ProposeTimeout, ignoreResponse)
		}
	}
}
