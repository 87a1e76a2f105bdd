package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// Between the phases, the proposer chooses the one decision that its ballot will carry (O2):
//
//  1. If a promiser has accepted a decision, a quorum may have too, and some broker may have committed
//     it. The proposer adopts the one with the highest ballot, and skips the other steps (adoptOrDecide).
//  2. It plans the successors, and checks that the leader and a majority of each respond (confirm).
//  3. It ends each log at the highest end among the promises (mergeEnds). An acknowledged record is on
//     a majority, so some promiser has it, and it lies below that end.
//  4. A tail below that end may be on one replica only. The proposer has it copied until a quorum holds
//     it (planCopies), because the decision makes those records visible.
//
// The copies precede phase two, so that a later proposer can adopt the decision without checking them.

func (p *proposer) adoptOrDecide(at *attempt) {
	accepted := at.highestAccepted(at.primary)
	if at.isJoint() {
		accepted = p.resolveJoint(at)
	}
	if closesTwo(accepted) && !at.isJoint() {
		if !p.isVoid(accepted, at.gen().ID()) {
			p.escalate(at, accepted)
			return
		}
		accepted = nil
	}
	if accepted == nil {
		at.phase = confirming
		p.confirm(at)
		return
	}
	at.decision = new(*accepted)
	at.decision.Ballot = at.ballot // all else stays, even if the leader that it names is down
	at.pollsFrom = p.leaseExpiry(p.cfg.Lease)
	p.requestAccepts(at)
}

// highestAccepted returns the decision with the highest ballot that a promiser has accepted for the
// generation at an index of closes, or nil.
func (at *attempt) highestAccepted(index int) (highest *topology.Decision) {
	for _, o := range sortedOrdinals(at.promises) {
		d := at.promises[o].Accepted
		if joint := at.promises[o].Joint; len(joint) > 0 {
			d = joint[index]
		}
		if d == nil {
			continue
		}
		if highest == nil || d.Ballot.Compare(highest.Ballot) > 0 {
			highest = d
		}
	}
	return highest
}

// successors returns the generations that an attempt would create now. For genesis, it returns nil
// while one of their leaders is down.
func (p *proposer) successors(at *attempt) []topology.Generation {
	switch g := at.gen(); {
	case g.ID() == topology.Genesis:
		next := p.planner.firstGenerations(Size{g.ClusterSize, g.Epoch})
		if size := p.size.discovered; next == nil && size.N < g.ClusterSize { // the cluster has shrunk since
			next = p.planner.firstGenerations(size)
		}
		return next
	case at.reason == reasonSplit && p.members.isUp(at.splitFor):
		return p.planner.split(g, at.splitFor)
	}
	return []topology.Generation{p.planner.successor(at.reason, at.closes...)}
}

// confirm decides once the successors are known to be viable (R4). A successor without a majority could
// never be closed again. confirm runs anew, with a new plan, after each response that it waits for.
func (p *proposer) confirm(at *attempt) {
	canLeadPart := p.members.isUp(at.splitFor) && !p.size.decommissioning(at.splitFor)
	if at.reason == reasonSplit && !canLeadPart {
		p.cancelSplit(at)
	}
	switch next := p.successors(at); {
	case next == nil:
		p.fail(at, "not all brokers are known")
	case viable(next, at.isPresent):
		p.decide(at, next)
	default:
		p.probeAbsent(at, next)
	}
}

// probeAbsent probes the replicas of next that have not responded yet. It gives up when no probe is left
// to wait for.
func (p *proposer) probeAbsent(at *attempt, next []topology.Generation) {
	timeout := p.cfg.ProposeTimeout
	if at.reason == reasonSplit { // writes wait, although the range could do without the split
		timeout /= 4
	}
	waiting := false
	for _, g := range next {
		for _, r := range slices.DeleteFunc(slices.Clone(g.Replicas), at.isPresent) {
			if _, probed := at.probing[r.Ordinal]; !probed && p.members.available(r) {
				p.probe(at, r.Ordinal, timeout, p.confirm)
			}
			waiting = waiting || at.probing[r.Ordinal]
		}
	}
	switch {
	case waiting:
	case at.reason == reasonSplit: // an unsplit range is better than a sealed one
		p.cancelSplit(at)
		p.confirm(at)
	default:
		p.fail(at, "too few replicas of the next generation are available")
	}
}

// probe records in at.present whether a broker responds. It then calls resume, unless the phase is over.
func (p *proposer) probe(at *attempt, to topology.Ordinal, timeout time.Duration, resume func(*attempt)) {
	phase := at.phase
	at.probing[to] = true
	p.gossiper.exchange(to, timeout, func(info *topology.BrokerInfo) {
		at.probing[to] = false
		if info != nil {
			at.present[to] = info.Disk
		}
		if p.inPhase(at, phase) {
			resume(at)
		}
	})
}

// decide builds this broker's own decision, and starts the copies that it needs.
func (p *proposer) decide(at *attempt, next []topology.Generation) {
	d := &topology.Decision{
		Closes: generationIDs(at.closes), Next: next, Ends: at.mergeEnds(p.history),
		Ballot: at.ballot, Tx: p.newUUID(), Cluster: p.history.Cluster(), Forced: at.reason.is(forced),
	}
	for i := range next {
		next[i].Tx = d.Tx
		next[i].Timestamp = p.now.UnixMilli()
		next[i].Status = topology.StatusAccepted
	}
	if at.gen().ID() == topology.Genesis {
		d.Cluster = p.newUUID()
	}
	at.decision = d
	at.pollsFrom = p.leaseExpiry(at.leaseLeft())
	switch at.reason {
	case reasonPowerLoss: // repair copies the tails
		p.addMargins(at, d)
	case reasonRecover: // there is no replica to copy from
		p.recovery.forceEnds(d, at.gen(), at.promises)
	default:
		p.requestCopies(at)
	}
	if len(at.shortages) == 0 {
		p.requestAccepts(at)
	}
}

// mergeEnds returns the decided end of each log: the highest end among the promises, but never less
// than the start of the span (F5). It drops a log only if all promises report its topic as deleted.
func (at *attempt) mergeEnds(h *history.History) (ends []topology.LogEnd) {
	for _, g := range at.closes {
		if parent := h.CreatedBy(g.ID()); parent != nil {
			ends = pages.Ends(ends).Raise(topology.EndsIn(parent.Ends, g.Range))
		}
	}
	var previous []topology.LogState
	deleted := map[topology.LogID]int{}
	for _, o := range sortedOrdinals(at.promises) {
		states := at.promises[o].States
		if !slices.Equal(states, previous) { // the promises for an idle range are all the same
			ends = pages.States(states).Raise(ends)
			previous = states
		}
		for i := range states {
			if states[i].Gone {
				deleted[states[i].Log]++
			}
		}
	}
	if len(deleted) == 0 {
		return ends
	}
	return slices.DeleteFunc(ends, func(e topology.LogEnd) bool { return deleted[e.Log] == len(at.promises) })
}

// leaseLeft returns how long a lease of the closing generation may still run (P8): the longest that a
// promiser granted. A leader that has promised has stopped, so only the leases before its own count.
func (at *attempt) leaseLeft() time.Duration {
	var longest int64
	for _, p := range at.promises {
		longest = max(longest, p.LeaseMS)
	}
	if p := at.promises[at.gen().Leader]; p.WasLeader {
		longest = p.LeaseMS
	}
	return time.Duration(longest) * time.Millisecond
}

// shortage is a log tail that too few promisers hold.
type shortage struct {
	gen     topology.GenerationID
	lacking int                       // how many more promisers must hold it
	copiers map[topology.Ordinal]bool // promisers that are fetching it; the attempt fails below lacking
}

// planCopies records the tails above the high watermark that fewer than quorum promisers hold, and
// returns the pieces that each promiser must fetch (F9). A piece starts at the high watermark even if
// that leaves a gap, because lower records are on a majority and repair fills it (P6).
func (at *attempt) planCopies(h *history.History, quorum int) map[topology.Ordinal][]topology.Piece {
	pieces := map[topology.Ordinal][]topology.Piece{}
	promisers := sortedOrdinals(at.promises)
	for _, log := range at.unsettled() {
		e, ok := at.decision.Ended(log)
		if !ok {
			continue // its topic was deleted
		}
		id := at.generationOf(log, e.Layout)
		watermark := max(h.SpanStart(id, log), e.Start)
		holders := 0
		source := topology.Ordinal(-1) // the first of them
		for _, o := range slices.Backward(promisers) {
			watermark = max(watermark, at.state(o, log).HighWatermark)
			if at.state(o, log).End >= e.End {
				holders++
				source = o
			}
		}
		if e.End <= watermark || holders >= quorum {
			continue
		}
		s := shortage{id, quorum - holders, map[topology.Ordinal]bool{}}
		for _, o := range promisers {
			if end := at.state(o, log).End; end < e.End {
				s.copiers[o] = true
				pieces[o] = append(pieces[o], topology.Piece{Log: log, Layout: e.Layout, From: max(watermark, end), To: e.End, Source: source})
			}
		}
		at.shortages = append(at.shortages, s)
	}
	return pieces
}

// requestCopies sends each promiser one Copy for each generation in which it lacks a tail.
func (p *proposer) requestCopies(at *attempt) {
	at.phase = copying
	at.deadline = p.now.Add(p.cfg.CopyTimeout + p.slack())
	pieces := at.planCopies(p.history, p.quorum(at))
	for _, o := range sortedOrdinals(pieces) {
		for _, id := range at.decision.Closes {
			elsewhere := func(piece topology.Piece) bool { return at.generationOf(piece.Log, piece.Layout) != id }
			if list := slices.DeleteFunc(slices.Clone(pieces[o]), elsewhere); len(list) > 0 {
				p.sendCopy(at, o, topology.Copy{Closing: id, Ballot: at.ballot, Pieces: list})
			}
		}
	}
}

func (p *proposer) sendCopy(at *attempt, to topology.Ordinal, req topology.Copy) {
	p.rpc.call(to, req, p.cfg.CopyTimeout+p.slack(), func(resp any, err error) {
		c, _ := resp.(topology.Copied)
		p.observe(c.Ballot)
		if !p.inPhase(at, copying) {
			return
		}
		copied := err == nil && c.Outcome == topology.OutcomeCopied
		for i := range at.shortages {
			if s := &at.shortages[i]; s.gen == req.Closing && s.copiers[to] {
				delete(s.copiers, to)
				if copied {
					s.lacking--
				}
			}
		}
		switch {
		case !slices.ContainsFunc(at.shortages, func(s shortage) bool { return s.lacking > 0 }):
			p.requestAccepts(at)
		case !copied && slices.ContainsFunc(at.shortages, func(s shortage) bool { return s.lacking > len(s.copiers) }):
			p.fail(at, "replica failed to fetch missing records")
		}
	})
}
