package ownership

import (
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Phase one (O1) stops the old leader, and shows what may have been decided or acknowledged:
//
//  1. The proposer sends its ballot to the generation's replicas (requestPromises).
//  2. Each replica persists a promise to reject lower ballots, and seals the generation. It responds
//     with its log ends, and with any decision that it has accepted (acceptor.propose).
//  3. Once a quorum has promised, the old leader can commit no more records: every majority of the
//     replicas includes a sealed one.
//  4. The proposer may still wait for a particular promise (awaited), and then continues in decide.go.

const (
	// leaderGrace is how long a quorum of promises waits for that of a live leader.
	leaderGrace = 50 * time.Millisecond
	// maxTailsWait bounds the wait of awaitsTails.
	maxTailsWait = 1500 * time.Millisecond
)

func (p *proposer) requestPromises(at *attempt) {
	g := at.gen()
	fields := about(g.ID(), Field{"reason", at.reason.name}, Field{"round", at.ballot.Round})
	switch {
	case at.reason == reasonFailover:
		if why, _ := p.detector.diagnose(g); why != "" {
			fields = append(fields, Field{"leader", int(g.Leader)}, Field{"why", why})
		}
	case at.reason == reasonSplit:
		fields = append(fields, Field{"for", int(at.splitFor)})
	case at.isJoint():
		fields = append(fields, Field{"with", int64(at.neighbor().Start)}, Field{"withVersion", uint32(at.neighbor().Version)})
	}
	p.log(Info, "closing a generation", fields...)
	p.broadcast(at, proposing, p.sendPropose)
}

func (p *proposer) sendPropose(at *attempt, to topology.Ordinal) {
	size := p.size.current()
	req := topology.Propose{Closing: at.closes, Next: p.successors(at), Ballot: at.ballot, Size: size.N, Epoch: size.Epoch, Forced: at.reason.is(forced)}
	if g := at.gen(); g.Tx != uuid.Nil {
		req.ExpectedTx = &g.Tx
	}
	p.callReplica(at, to, req, func(resp any, err error) {
		promise, ok := resp.(topology.Promise)
		r, named := at.gen().Replica(to)
		p.observe(promise.Ballot)
		switch {
		case !p.inPhase(at, proposing): // too late to count, but it shows that the replica is present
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

// checkPromises ends phase one if the promises suffice. It runs after each response, and in each Step.
func (p *proposer) checkPromises(at *attempt) {
	if !p.inPhase(at, proposing) || !isQuorum(p, at, at.promises) {
		return
	}
	if at.graceUntil.IsZero() {
		at.graceUntil = p.now.Add(leaderGrace + p.voteTime())
		at.tailsUntil = p.now.Add(min(votesPerPhase*p.voteTime(), maxTailsWait))
	}
	allResponded := len(at.promises)+len(at.excluded) >= len(at.gen().Replicas)
	switch awaited := p.awaited(at); {
	case awaited == "":
		p.adoptOrDecide(at)
	case awaited == missingRecords && allResponded:
		p.fail(at, "acknowledged records are missing on all responding replicas")
	}
}

const missingRecords = "a replica with the records that the promisers have lost"

// awaited names what an attempt with a quorum of promises still waits for, or returns "". The first two
// protect acknowledged records, so the attempt fails rather than continue without them. The others only
// shorten the range's pause, and the attempt waits for them briefly.
func (p *proposer) awaited(at *attempt) string {
	switch {
	case p.awaitsReplacedBroker(at):
		return "the broker of a replaced disk"
	case !p.recordsIntact(at):
		return missingRecords
	case p.awaitsWritable(at):
		return "the promise of a writable replica"
	case p.awaitsTails(at):
		return "the promises of all healthy replicas"
	case p.awaitsLeader(at):
		return "the promise of the leader"
	}
	return ""
}

// awaitsReplacedBroker reports whether a survivor would decide without a majority while the owner of the
// replaced disk is down. That broker would reject the survivor if it were a restored copy that has
// decided before (O12).
func (p *proposer) awaitsReplacedBroker(at *attempt) bool {
	replicas := at.gen().Replicas
	isBack := func(r topology.Replica) bool { return p.disks.superseded(r) && p.members.isUp(r.Ordinal) }
	return !at.reason.is(forced) && p.quorum(at) < topology.Majority(len(replicas)) && !slices.ContainsFunc(replicas, isBack)
}

// recordsIntact reports whether the promisers hold all that any of them knows to be on a majority. If
// not, one has lost records, and the decision waits for a replica that has them (F21).
func (p *proposer) recordsIntact(at *attempt) bool {
	if at.reason.is(forced) || len(at.gen().Replicas) == 1 {
		return true
	}
	if at.checked != len(at.promises) {
		at.checked = len(at.promises)
		foundAccepted := at.highestAccepted(0) != nil || at.highestAccepted(len(at.closes)-1) != nil
		at.intact = foundAccepted || !p.findLoss(at) // an accepted decision has its ends already
	}
	return at.intact
}

// findLoss looks for a log whose high watermark is above the end that any promiser holds, and logs it.
func (p *proposer) findLoss(at *attempt) (found bool) {
	promisers := sortedOrdinals(at.promises)
	for _, log := range at.unsettled() {
		var held topology.Offset
		for _, o := range promisers {
			held = max(held, at.state(o, log).End)
		}
		for _, o := range promisers {
			s := at.state(o, log)
			if s.HighWatermark > held && s.HighWatermark > max(s.Start, p.history.SpanStart(at.generationOf(log, s.Layout), log)) {
				p.log(Warn, "acknowledged records are missing", Field{"topic", log.Topic}, Field{"partition", int32(log.Partition)},
					Field{"below", int64(s.HighWatermark)}, Field{"held", int64(held)})
				return true
			}
		}
	}
	return false
}

// awaitsWritable reports whether an attempt should wait for another promise, because an unwritable
// promiser may be unable to store a copy of the tail (O19).
func (p *proposer) awaitsWritable(at *attempt) bool {
	hasUnwritable := slices.ContainsFunc(sortedOrdinals(at.promises), p.members.isUnwritable)
	mayGetWritable := slices.ContainsFunc(at.gen().Replicas, func(r topology.Replica) bool {
		return at.mayPromise(r.Ordinal) && !p.members.isUnwritable(r.Ordinal)
	})
	return hasUnwritable && mayGetWritable && p.now.Before(at.graceUntil.Add(p.cfg.FinishWait))
}

// awaitsTails reports whether a planned change should wait for the promise of another healthy replica.
// A decision without it may end below that replica's logs. It would have to truncate them, which takes
// several syncs for each, and it opens no generation meanwhile.
func (p *proposer) awaitsTails(at *attempt) bool {
	g := at.gen()
	planned := g.ID() != topology.Genesis && !p.detector.leaderFailed(g)
	return planned && p.now.Before(at.tailsUntil) && slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool {
		return at.mayPromise(r.Ordinal) && p.members.isUp(r.Ordinal) && p.members.isHealthy(r.Ordinal)
	})
}

// awaitsLeader reports whether an attempt should wait for the promise of a leader that still responds.
// With that promise, nothing needs copying and no lease has to expire (P8).
func (p *proposer) awaitsLeader(at *attempt) bool {
	g := at.gen()
	responds := !p.detector.leaderFailed(g) || p.detector.handingOver(g)
	return g.ID() != topology.Genesis && responds && at.mayPromise(g.Leader) && p.now.Before(at.graceUntil)
}
