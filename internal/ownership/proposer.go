package ownership

import (
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// leaderGrace is how long a quorum of promises waits for that of a live leader. With it, nothing
	// needs copying and no lease has to expire (P8).
	leaderGrace = 50 * time.Millisecond
	// maxTailsWait bounds the wait of awaitsTails.
	maxTailsWait = 1500 * time.Millisecond
	// maxProtectedFailures is how many failed attempts a proposer may have before it stops reporting
	// progress, so that one that cannot succeed does not hold back the others.
	maxProtectedFailures = 2
)

// proposer is the Paxos proposer (O1-O4). An attempt to close a generation runs through these steps:
//
//  1. For a split, check that the new broker responds, before anything is sealed (O9).
//  2. Collect promises from a quorum. If one carries an accepted decision, adopt it and go to 5.
//  3. Check that the leader and a majority of each successor respond (R4).
//  4. Choose the log ends, and have any tail that too few promisers hold copied.
//  5. Collect acceptances from a quorum.
//  6. Commit the decision locally, then announce it.
//
// Invariants: a generation has at most one attempt, and each ballot exceeds all that this broker has
// seen. A response counts only while its attempt is running and in the phase that sent the request.
type proposer struct {
	*protocol

	onSplitFailed func(topology.Ordinal)

	attempts byGeneration[*attempt]
	round    uint64 // the highest seen in any ballot
}

func (p *proposer) observe(b topology.Ballot) { p.round = max(p.round, b.Round) }

func (p *proposer) running(at *attempt) bool { return p.attempts[at.g.ID()] == at }

func (p *proposer) inPhase(at *attempt, ph phase) bool { return p.running(at) && at.phase == ph }

// start runs an attempt on a generation that has none.
func (p *proposer) start(at *attempt) {
	p.round++
	at.ballot = topology.Ballot{Round: p.round, Ordinal: p.cfg.Self, Run: p.cfg.Run}
	at.began, at.deadline = p.now, p.now.Add(2*p.callTimeout(at))
	at.promises, at.excluded = map[topology.Ordinal]topology.Promise{}, map[topology.Ordinal]string{}
	at.probing, at.accepts = map[topology.Ordinal]bool{}, map[topology.Ordinal]bool{}
	at.present = map[topology.Ordinal]uuid.UUID{p.cfg.Self: p.cfg.Disk}
	if at.with != nil {
		if other := p.attempts[at.with.ID()]; other != nil {
			p.fail(other, "superseded by a joint attempt")
		}
		p.attempts[at.with.ID()] = at
	}
	p.attempts[at.g.ID()] = at
	if at.split != noSplit && at.split != p.cfg.Self {
		p.probe(at, at.split)
	} else {
		p.requestPromises(at)
	}
}

// callTimeout grows with each failed attempt, because many logs or a slow disk can outlast a round.
func (p *proposer) callTimeout(at *attempt) time.Duration {
	retries := time.Duration(min(p.backoff.failures(at.g.ID()), 4))
	return p.roundTimeout() + retries*p.cfg.ProposeTimeout
}

// quorum returns how many votes an attempt needs. A forced one needs all remaining replicas and
// live heirs (O17). Without an operator's word, no replica may be missing (O21).
func (p *proposer) quorum(at *attempt) int {
	if at.resumes() {
		return len(at.g.Replicas)
	}
	if _, lost := p.members.remaining(&at.g); at.forced && lost {
		return max(1, countReplicas(&at.g, func(r topology.Replica) bool { return at.counts(p.disks, r) }))
	}
	return p.members.quorum(&at.g)
}

// counts reports whether a replica has a vote. One that has been superseded meanwhile has none (O12).
func (at *attempt) counts(disks *diskRegistry, r topology.Replica) bool {
	return !disks.superseded(r) || slices.Contains(at.heirs, r)
}

func countVotes[V any](disks *diskRegistry, at *attempt, votes map[topology.Ordinal]V) int {
	return countReplicas(&at.g, func(r topology.Replica) bool { _, ok := votes[r.Ordinal]; return ok && at.counts(disks, r) })
}

// broadcast starts a voting phase. Peers come first, so that they work while this broker persists.
func (p *proposer) broadcast(at *attempt, ph phase, send func(*attempt, topology.Ordinal)) {
	at.phase, at.deadline = ph, p.now.Add(p.callTimeout(at)+3*p.cfg.ProposeTimeout+p.slack())
	clear(at.excluded)
	for _, r := range at.g.Replicas {
		if why := p.members.whyUnavailable(r); why != "" && !(at.forced && p.members.hasHeir(r)) {
			at.excluded[r.Ordinal] = why
		} else if r.Ordinal != p.cfg.Self {
			send(at, r.Ordinal)
		}
	}
	if _, ok := at.g.Replica(p.cfg.Self); ok {
		send(at, p.cfg.Self)
	}
	p.failIfHopeless(at)
}

// callReplica sends a step of an attempt. If the call times out while the replica is up, it is
// repeated with the same ballot (O4), because a new ballot would discard the replica's work.
func (p *proposer) callReplica(at *attempt, to topology.Ordinal, req any, done responseHandler) {
	phase, sent, timeout := at.phase, p.now, p.callTimeout(at)
	p.rpc.call(to, req, timeout, func(resp any, err error) {
		if err != nil && p.since(sent) > timeout/2 && p.inPhase(at, phase) && p.members.isUp(to) {
			p.callReplica(at, to, req, done)
		} else {
			done(resp, err)
		}
	})
}

func (p *proposer) requestPromises(at *attempt) {
	fields := about(at.g.ID(), Field{"reason", at.reason.name}, Field{"round", at.ballot.Round})
	if at.reason == reasonFailover {
		if why, _ := p.detector.diagnose(&at.g); why != "" {
			fields = append(fields, Field{"leader", int(at.g.Leader)}, Field{"why", why})
		}
	}
	if at.split != noSplit {
		fields = append(fields, Field{"for", int(at.split)})
	}
	if at.with != nil {
		fields = append(fields, Field{"with", int64(at.with.Start)}, Field{"withVersion", uint32(at.with.Version)})
	}
	p.log(Info, "closing a generation", fields...)
	p.broadcast(at, proposing, p.sendPropose)
}

func (p *proposer) sendPropose(at *attempt, to topology.Ordinal) {
	size := p.size.current()
	req := topology.Propose{Closing: at.closing(), Next: p.successors(at), Ballot: at.ballot, Size: size.N, Epoch: size.Epoch, Forced: at.forced}
	if at.g.Tx != uuid.Nil {
		req.ExpectedTx = &at.g.Tx
	}
	p.callReplica(at, to, req, func(resp any, err error) {
		promise, ok := resp.(topology.Promise)
		r, named := at.g.Replica(to)
		p.observe(promise.Ballot)
		switch {
		case !p.inPhase(at, proposing):
			p.learner.learnAll(promise.Known)
			if named && promise.Outcome == topology.OutcomePromised && p.inPhase(at, confirming) {
				at.present[to] = r.Disk
				p.confirm(at)
			}
		case err != nil || !ok:
			p.exclude(at, to, fmt.Sprint(err))
		case promise.Outcome != topology.OutcomePromised:
			p.rejected(at, to, rejection{promise.Outcome, promise.Have, promise.Known, promise.Text}, p.sendPropose)
		default:
			if err := at.addPromise(to, promise); err != nil {
				p.exclude(at, to, err.Error())
				return
			}
			if named && to != p.cfg.Self {
				at.present[to] = r.Disk
			}
			p.checkPromises(at)
		}
	})
}

// rejected handles a negative vote. A replica that is behind gets the missing decisions and a resend.
func (p *proposer) rejected(at *attempt, from topology.Ordinal, no rejection, resend func(*attempt, topology.Ordinal)) {
	switch phase := at.phase; no.outcome {
	case topology.OutcomeHigher:
		p.fail(at, "a higher ballot was promised")
	case topology.OutcomeClosed:
		if p.learner.learnAll(no.known); p.running(at) { // the closing decision was not among them
			p.fail(at, "already closed by another broker")
			p.gossiper.fetch(from)
		}
	case topology.OutcomeUnknown:
		missing := p.history.Chain(no.have, at.closing())
		p.announcer.announce(from, func() {
			if p.inPhase(at, phase) {
				resend(at, from)
			}
		}, missing...)
	default:
		p.exclude(at, from, string(no.outcome)+" "+no.text)
	}
}

// exclude continues an attempt without a replica.
func (p *proposer) exclude(at *attempt, o topology.Ordinal, why string) {
	at.excluded[o] = why
	if p.failIfHopeless(at); p.running(at) {
		p.checkPromises(at)
	}
}

func (p *proposer) failIfHopeless(at *attempt) {
	if len(at.g.Replicas)-len(at.excluded) < p.quorum(at) {
		p.fail(at, "too few replicas responded")
	}
}

// checkPromises ends the first phase if the promises suffice.
func (p *proposer) checkPromises(at *attempt) {
	g := &at.g
	if at.phase != proposing || countVotes(p.disks, at, at.promises) < p.quorum(at) {
		return
	}
	if at.graceUntil.IsZero() {
		at.graceUntil = p.now.Add(leaderGrace + p.voteTime())
		at.tailsUntil = p.now.Add(min(votesPerPhase*p.voteTime(), maxTailsWait))
	}
	// A survivor may decide without a majority only while the owner of a replaced disk is up. That
	// broker would reject the survivor if it were a restored copy that has decided before (O12).
	witness := func(r topology.Replica) bool { return p.disks.superseded(r) && p.members.isUp(r.Ordinal) }
	if !at.forced && p.quorum(at) < topology.Majority(len(g.Replicas)) && !slices.ContainsFunc(g.Replicas, witness) {
		return
	}
	if !p.recordsIntact(at) {
		if len(at.promises)+len(at.excluded) >= len(g.Replicas) {
			p.fail(at, "acknowledged records are missing on all responding replicas")
		}
		return
	}
	if p.awaitsWritable(at) || p.awaitsTails(at) {
		return
	}
	_, promised := at.promises[g.Leader]
	_, excluded := at.excluded[g.Leader]
	if promised || excluded || !p.now.Before(at.graceUntil) || g.ID() == topology.Genesis || p.detector.leaderFailed(g) && !p.detector.handingOver(g) {
		p.confirm(at)
	}
}

// recordsIntact reports whether the promisers hold all that any of them knows to be on a majority. If
// not, one has lost records, and the decision waits for a replica that has them (F21).
func (p *proposer) recordsIntact(at *attempt) bool {
	if at.forced || len(at.g.Replicas) == 1 {
		return true
	}
	if at.checked == len(at.promises) {
		return at.intact
	}
	at.checked, at.intact = len(at.promises), true
	if at.highestAccepted(0) != nil || at.with != nil && at.highestAccepted(1) != nil {
		return true
	}
	if s, held, found := at.findLoss(p.history); found {
		at.intact = false
		p.log(Warn, "acknowledged records are missing", Field{"topic", s.Log.Topic}, Field{"partition", int32(s.Log.Partition)},
			Field{"below", int64(s.HighWatermark)}, Field{"held", int64(held)})
	}
	return at.intact
}

// awaitsWritable reports whether an attempt should wait for another promise, because an unwritable
// promiser may be unable to store a copy of the tail (O19).
func (p *proposer) awaitsWritable(at *attempt) bool {
	unwritable, pending := false, false
	for _, r := range at.g.Replicas {
		_, promised := at.promises[r.Ordinal]
		_, excluded := at.excluded[r.Ordinal]
		unwritable = unwritable || promised && p.members.isUnwritable(r.Ordinal)
		pending = pending || !promised && !excluded && !p.members.isUnwritable(r.Ordinal)
	}
	return unwritable && pending && p.now.Before(at.graceUntil.Add(p.cfg.FinishWait))
}

// awaitsTails reports whether a planned change should wait for the promise of another healthy replica.
// A decision without it may end below that replica's logs. It would have to truncate them, which takes
// several syncs for each, and it opens no generation meanwhile.
func (p *proposer) awaitsTails(at *attempt) bool {
	g := &at.g
	if !p.now.Before(at.tailsUntil) || g.ID() == topology.Genesis || p.detector.leaderFailed(g) {
		return false
	}
	return slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool {
		_, promised := at.promises[r.Ordinal]
		_, excluded := at.excluded[r.Ordinal]
		return !promised && !excluded && p.members.isUp(r.Ordinal) && p.members.isHealthy(r.Ordinal)
	})
}

// toAdopt returns the accepted decision that the attempt must complete, or nil if it is free to make
// its own (O2). It returns false if it has ended the attempt instead.
//
// A joint decision may have been chosen only if it is the highest accepted one in both registers,
// according to one majority at one ballot. Whoever accepted it did so in both, and any later ballot
// in either register saw it there (O10).
func (p *proposer) toAdopt(at *attempt) (*topology.Decision, bool) {
	d := at.highestAccepted(at.place)
	if at.with != nil {
		other := at.highestAccepted(1 - at.place)
		if d != nil && other != nil && d.Tx == other.Tx || d == nil && other == nil && at.reason == reasonJoin {
			return d, true
		}
		// The generations continue separately. A decision for one of them alone is completed first.
		if (d == nil || len(d.Closes) > 1) && other != nil && len(other.Closes) == 1 {
			own := at.g
			d, at.g, at.with, at.place = other, *at.with, &own, 1-at.place
		}
		dropped := at.with.ID()
		delete(p.attempts, dropped)
		p.backoff.scheduleFinish(dropped) // it stays sealed
		at.narrow()
		if d != nil && slices.Contains(d.Closes, at.g.ID()) && slices.Contains(d.Closes, dropped) {
			return nil, true // the joint decision is void
		}
	}
	if d == nil || len(d.Closes) == 1 {
		return d, true
	}
	return nil, !p.escalate(at, d)
}

// escalate replaces an attempt that found the joint decision d with one for both generations. It
// returns false, and leaves the attempt running, if d is known to be void.
func (p *proposer) escalate(at *attempt, d *topology.Decision) bool {
	var with *topology.Generation
	for _, id := range d.Closes {
		if id == at.g.ID() {
			continue
		}
		if other := p.history.ClosedBy(id); other != nil && other.Tx != d.Tx || p.history.Pruned(id) {
			return false
		}
		if with = p.history.Generation(id); with == nil {
			p.fail(at, "a joint decision names an unknown generation")
			p.gossiper.fetchFromAll()
			return true
		}
	}
	p.fail(at, "a joint decision was accepted")
	joint := &attempt{g: at.g, with: with, place: slices.Index(d.Closes, at.g.ID()), reason: reasonFinish, split: noSplit}
	if at.forced {
		joint.forced, joint.heirs, joint.reason = true, at.heirs, at.reason
	}
	p.start(joint)
	return true
}

// successors returns the generations that an attempt would create now, or nil if a leader is down.
func (p *proposer) successors(at *attempt) []topology.Generation {
	if at.g.ID() == topology.Genesis {
		next := p.planner.firstGenerations(Size{at.g.ClusterSize, at.g.Epoch})
		if size := p.size.discovered; next == nil && size.N < at.g.ClusterSize { // the cluster has shrunk since
			next = p.planner.firstGenerations(size)
		}
		return next
	}
	if at.split != noSplit && p.members.isUp(at.split) {
		return p.planner.split(&at.g, at.split)
	}
	return []topology.Generation{p.planner.successor(at.reason, at.closing()...)}
}

// confirm adopts an accepted decision, or decides once the successors are known to be viable (R4).
func (p *proposer) confirm(at *attempt) {
	if at.phase == proposing {
		d, ok := p.toAdopt(at)
		if !ok {
			return
		}
		if d != nil { // its proposer made the ends durable on a majority before any replica accepted it
			adopted := *d
			adopted.Ballot = at.ballot
			at.decision, at.pollsFrom = &adopted, p.leaseExpiry(p.cfg.Lease)
			p.broadcast(at, accepting, p.sendAccept)
			return
		}
		at.phase = confirming
	}
	if at.split != noSplit && (!p.members.isUp(at.split) || p.size.decommissioning(at.split)) {
		p.cancelSplit(at)
	}
	next := p.successors(at)
	if next == nil {
		p.fail(at, "not all brokers are known")
		return
	}
	if viable(next, at.isPresent) {
		p.decide(at, next)
		return
	}
	pending := false
	for i := range next {
		for _, r := range next[i].Replicas {
			if _, probed := at.probing[r.Ordinal]; !probed && !at.isPresent(r) && p.members.available(r) {
				p.probe(at, r.Ordinal)
			}
			pending = pending || at.probing[r.Ordinal] && !at.isPresent(r)
		}
	}
	switch {
	case pending:
	case at.split != noSplit: // an unsplit range is better than a sealed one
		p.cancelSplit(at)
		p.confirm(at)
	default:
		p.fail(at, "too few replicas of the next generation are available")
	}
}

func (p *proposer) cancelSplit(at *attempt) {
	p.onSplitFailed(at.split)
	at.split, at.reason = noSplit, reasonFinish
}

// probe checks that a broker responds. Writes wait during a split, so its timeout is short.
func (p *proposer) probe(at *attempt, to topology.Ordinal) {
	at.probing[to] = true
	timeout := p.cfg.ProposeTimeout
	if at.split != noSplit && at.phase != inviting {
		timeout /= 4
	}
	p.gossiper.exchange(to, timeout, func(info *topology.BrokerInfo) {
		if at.probing[to] = false; info != nil {
			at.present[to] = info.Disk
		}
		switch {
		case p.inPhase(at, confirming):
			p.confirm(at)
		case p.inPhase(at, inviting) && at.present[to] == uuid.Nil: // nothing is sealed, and it will ask again
			p.onSplitFailed(at.split)
			p.forget(at.g.ID())
		case p.inPhase(at, inviting):
			p.requestPromises(at)
		}
	})
}

// decide builds this broker's own decision and starts the copies that it needs (O2).
func (p *proposer) decide(at *attempt, next []topology.Generation) {
	d := &topology.Decision{
		Closes: generationIDs(at.closing()), Next: next, Ends: at.mergeEnds(p.history),
		Ballot: at.ballot, Tx: p.newUUID(), Cluster: p.history.Cluster(), Forced: at.forced,
	}
	for i := range next {
		next[i].Tx, next[i].Timestamp, next[i].Status = d.Tx, p.now.UnixMilli(), topology.StatusAccepted
	}
	if at.g.ID() == topology.Genesis {
		d.Cluster = p.newUUID()
	}
	at.decision, at.pollsFrom = d, p.leaseExpiry(at.leaseLeft())
	var pieces map[topology.Ordinal][]topology.Piece
	switch {
	case at.resumes(): // repair copies the tails
		p.addMargins(at, d)
	case at.forced: // there is no replica to copy from
		d.Ends = p.recovery.forcedEnds(&at.g, d.Ends, at.promises)
	default:
		pieces = at.planCopies(p.history, p.quorum(at))
	}
	if len(at.shortages) == 0 {
		p.broadcast(at, accepting, p.sendAccept)
		return
	}
	at.phase, at.deadline = copying, p.now.Add(p.cfg.CopyTimeout+p.slack())
	for _, o := range sortedOrdinals(pieces) {
		for _, id := range d.Closes {
			elsewhere := func(piece topology.Piece) bool { return at.generationOf(piece.Log, piece.Layout) != id }
			if list := slices.DeleteFunc(slices.Clone(pieces[o]), elsewhere); len(list) > 0 {
				p.sendCopy(at, id, o, list)
			}
		}
	}
}

func (p *proposer) sendCopy(at *attempt, id topology.GenerationID, to topology.Ordinal, pieces []topology.Piece) {
	p.rpc.call(to, topology.Copy{Closing: id, Ballot: at.ballot, Pieces: pieces}, p.cfg.CopyTimeout+p.slack(), func(resp any, err error) {
		c, _ := resp.(topology.Copied)
		if p.observe(c.Ballot); !p.inPhase(at, copying) {
			return
		}
		copied := err == nil && c.Outcome == topology.OutcomeCopied
		for i := range at.shortages {
			if s := &at.shortages[i]; s.gen == id && s.copiers[to] {
				if delete(s.copiers, to); copied {
					s.lacking--
				}
			}
		}
		if copied && !slices.ContainsFunc(at.shortages, func(s shortage) bool { return s.lacking > 0 }) {
			p.broadcast(at, accepting, p.sendAccept)
		} else if !copied && slices.ContainsFunc(at.shortages, func(s shortage) bool { return s.lacking > len(s.copiers) }) {
			p.fail(at, "replica failed to fetch missing records")
		}
	})
}

func (p *proposer) sendAccept(at *attempt, to topology.Ordinal) {
	p.callReplica(at, to, topology.Accept{Closing: at.closing(), Decision: *at.decision}, func(resp any, err error) {
		a, ok := resp.(topology.Accepted)
		p.observe(a.Ballot)
		switch {
		case !p.inPhase(at, accepting):
			p.learner.learnAll(a.Known)
		case err != nil || !ok:
			p.exclude(at, to, fmt.Sprint(err))
		case a.Outcome != topology.OutcomeAccepted:
			p.rejected(at, to, rejection{a.Outcome, a.Have, a.Known, a.Text}, p.sendAccept)
		case a.Ballot != at.ballot:
			p.exclude(at, to, "replica accepted another ballot")
		default:
			at.accepts[to] = true
			if countVotes(p.disks, at, at.accepts) >= p.quorum(at) {
				p.commit(at)
			}
		}
	})
}

// commit persists the chosen decision before any peer hears of it, and before the first append (O3).
func (p *proposer) commit(at *attempt) {
	p.forget(at.g.ID())
	if err := p.learner.learn(*at.decision, at.pollsFrom); err != nil {
		p.log(Warn, "failed to apply a local decision", Field{"tx", at.decision.Tx}, Field{"error", err})
		return
	}
	for _, o := range sortedOrdinals(p.members.peers) {
		p.announcer.announce(o, nil, p.history.ClosedBy(at.g.ID()))
	}
}

// forget ends the attempt on a generation, if there is one.
func (p *proposer) forget(id topology.GenerationID) {
	if at := p.attempts[id]; at != nil {
		for _, g := range at.closing() {
			delete(p.attempts, g.ID())
		}
	}
}

// fail ends an attempt and delays the next one.
func (p *proposer) fail(at *attempt, why string) {
	if !p.running(at) {
		return
	}
	for _, g := range at.closing() {
		delete(p.attempts, g.ID())
		p.backoff.failed(g.ID())
	}
	fields := about(at.g.ID(), Field{"why", why})
	for _, o := range sortedOrdinals(at.excluded) {
		fields = append(fields, Field{fmt.Sprintf("broker%d", o), at.excluded[o]})
	}
	if p.backoff.failures(at.g.ID()) >= warnAfterFailures {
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

// reportProgress notifies the replicas that a long attempt is still running (O7).
func (p *proposer) reportProgress(at *attempt) {
	every := p.cfg.FinishWait / 2
	if p.since(at.began) < every || p.since(at.reported) < every || p.backoff.failures(at.g.ID()) > maxProtectedFailures {
		return
	}
	d := p.gossiper.digest()
	d.Proposing, at.reported = at.ballot, p.now
	for _, r := range at.g.Replicas {
		if r.Ordinal != p.cfg.Self && p.members.available(r) {
			p.rpc.call(r.Ordinal, d, p.cfg.ProposeTimeout, ignoreResponse)
		}
	}
}
