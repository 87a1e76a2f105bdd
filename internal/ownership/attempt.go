package ownership

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// attempt is one try of this broker to close a generation, with one ballot: it asks for promises, makes up what the ends
// need, asks for acceptance, and tells the outcome (O1 to O3). It lives in memory only: a restart begins with a new ballot.
type attempt struct {
	g        topology.Generation  // what it closes
	with     *topology.Generation // and this neighbour, in one decision; nil: g alone (O10)
	place    int                  // of g among what it closes
	split    topology.Ordinal     // g is split at the token of this broker (O9); -1: it is not
	forced   bool                 // all replicas that are left must promise and accept (O17)
	ballot   topology.Ballot
	reason   string
	began    time.Time
	reported time.Time // when progress was last reported (O7)
	deadline time.Time // the attempt is given up then
	phase    phase
	waits    time.Time // with promises enough, for that of a leader that is up: until then
	whole    bool      // the promisers hold all that any of them knows to be acknowledged
	looked   int       // at so many promises

	promises map[topology.Ordinal]topology.Promise
	answered map[topology.Ordinal]uuid.UUID // disks that answered during the attempt (R4)
	asked    map[topology.Ordinal]bool      // brokers that were asked whether they are there; true: and have not answered
	out      map[topology.Ordinal]string    // replicas that cannot be counted on, and why

	decision *topology.Decision
	polls    time.Time
	missing  []shortage // what is not durable at enough promisers yet
	accepts  map[topology.Ordinal]bool
}

type phase int

const (
	proposing  phase = iota
	inviting         // before: the broker for which a range is split is asked whether it is there; writes go on meanwhile
	confirming       // the replicas of what follows are asked whether they are there (R4)
	copyingEnds
	accepting
)

// need is how many replicas of g promise and accept (O12): a majority; where fewer than that are superseded all of the
// others, and of no more than a majority. A superseded disk never votes again, so whatever it took part in is at each of
// those.
func (m *Machine) need(g *topology.Generation) int {
	n, superseded := len(g.Replicas), 0
	for _, r := range g.Replicas {
		if m.superseded(r) {
			superseded++
		}
	}
	if majority := topology.Majority(n); superseded < majority {
		return min(majority, n-superseded)
	}
	return topology.Majority(n)
}

// needFor is need, or all that are left, by the word of an operator (O17).
func (m *Machine) needFor(at *attempt) int {
	if left, lost := m.remaining(&at.g); at.forced && lost {
		return left
	}
	return m.need(&at.g)
}

// counted is how many of those that answered count for need: one whose disk was replaced meanwhile does not.
func counted[V any](m *Machine, g *topology.Generation, answers map[topology.Ordinal]V) int {
	n := 0
	for _, r := range g.Replicas {
		if _, ok := answers[r.Ordinal]; ok && !m.superseded(r) {
			n++
		}
	}
	return n
}

// closing are the generations that an attempt closes, in ring order.
func (at *attempt) closing() []topology.Generation {
	switch {
	case at.with == nil:
		return []topology.Generation{at.g}
	case at.place == 0:
		return []topology.Generation{at.g, *at.with}
	}
	return []topology.Generation{*at.with, at.g}
}

// owns is the generation of an attempt that a log belongs to.
func (at *attempt) owns(log topology.LogID, layout topology.Layout) topology.Generation {
	if at.with != nil && at.with.Contains(layout.Token(log.Partition)) {
		return *at.with
	}
	return at.g
}

// begin starts an attempt to close g alone, unless one is on its way.
func (m *Machine) begin(g topology.Generation, reason string) {
	if _, ok := m.attempts[g.ID()]; !ok {
		m.launch(&attempt{g: g, reason: reason, split: -1})
	}
}

// launch starts an attempt. Other replicas are asked first, so that they work while this one persists its own promise.
func (m *Machine) launch(at *attempt) {
	id := at.g.ID()
	m.round++
	at.began, at.deadline = m.now, m.now.Add(2*m.patience(id))
	at.ballot = topology.Ballot{Round: m.round, Ordinal: m.cfg.Self, Run: m.cfg.Run}
	at.promises = map[topology.Ordinal]topology.Promise{}
	at.answered = map[topology.Ordinal]uuid.UUID{m.cfg.Self: m.cfg.Disk}
	at.asked = map[topology.Ordinal]bool{}
	at.out = map[topology.Ordinal]string{}
	at.accepts = map[topology.Ordinal]bool{}
	if at.with != nil {
		if other := m.attempts[at.with.ID()]; other != nil {
			m.fail(other, "superseded by a joint attempt")
		}
		m.attempts[at.with.ID()] = at
	}
	m.attempts[id] = at
	if at.split >= 0 && at.split != m.cfg.Self {
		at.phase = inviting
		m.askPresence(at, at.split)
		return
	}
	m.seekPromises(at)
}

// seekPromises asks the replicas to seal what the attempt closes.
func (m *Machine) seekPromises(at *attempt) {
	g := &at.g
	at.phase, at.deadline = proposing, m.phaseDeadline(at)
	fields := []Field{{"token", int64(g.Start)}, {"version", uint32(g.Version)}, {"reason", at.reason}, {"round", at.ballot.Round}}
	if why := m.whyGone(g); at.reason == "failover" && why != "" {
		fields = append(fields, Field{"leader", int(g.Leader)}, Field{"why", why})
	}
	if at.split >= 0 {
		fields = append(fields, Field{"for", int(at.split)})
	}
	if at.with != nil {
		fields = append(fields, Field{"with", int64(at.with.Start)}, Field{"withVersion", uint32(at.with.Version)})
	}
	m.note(Info, "closing a generation", fields...)
	for _, r := range othersFirst(g.Replicas, m.cfg.Self) {
		if why := m.absent(r); why != "" {
			at.out[r.Ordinal] = why
			continue
		}
		m.sendPropose(at, r.Ordinal)
	}
	m.failIfHopeless(at)
}

func othersFirst(replicas []topology.Replica, self topology.Ordinal) []topology.Replica {
	list := slices.Clone(replicas)
	slices.SortStableFunc(list, func(a, b topology.Replica) int {
		switch {
		case (a.Ordinal == self) == (b.Ordinal == self):
			return 0
		case a.Ordinal == self:
			return 1
		}
		return -1
	})
	return list
}

// patience is how long a replica may take to answer: longer after each attempt that failed, as the ends of very many logs, or
// a slow disk, may take more than one round should.
func (m *Machine) patience(id topology.GenerationID) time.Duration {
	return m.cfg.ProposeTimeout * time.Duration(1+min(m.failures[id], 4))
}

// current tells whether an answer to at still matters.
func (m *Machine) current(at *attempt, ph phase) bool {
	return m.attempts[at.g.ID()] == at && at.phase == ph
}

func (m *Machine) sendPropose(at *attempt, to topology.Ordinal) {
	var tx *uuid.UUID
	if at.g.Tx != uuid.Nil {
		tx = &at.g.Tx
	}
	req := topology.Propose{
		Closing: at.closing(), Next: m.nextOf(at), Ballot: at.ballot, ExpectedTx: tx,
		Size: m.n(), Epoch: m.nEpoch(),
	}
	m.callReplica(at, to, req, func(resp any, err error) {
		if !m.current(at, proposing) {
			m.sideEffects(resp)
			r, named := at.g.Replica(to)
			if p, ok := resp.(topology.Promise); ok && named && p.Outcome == topology.OutcomePromised && m.current(at, confirming) {
				at.answered[to] = r.Disk
				m.confirm(at)
			}
			return
		}
		m.promised(at, to, resp, err)
	})
}

// sideEffects takes what an answer tells that came too late for its attempt.
func (m *Machine) sideEffects(resp any) {
	switch r := resp.(type) {
	case topology.Promise:
		m.seeBallot(r.Ballot)
		m.learnAll(r.Known)
	case topology.Accepted:
		m.seeBallot(r.Ballot)
		m.learnAll(r.Known)
	}
}

func (m *Machine) promised(at *attempt, from topology.Ordinal, resp any, err error) {
	p, ok := resp.(topology.Promise)
	if err != nil || !ok {
		m.without(at, from, fmt.Sprint(err))
		return
	}
	m.seeBallot(p.Ballot)
	switch p.Outcome {
	case topology.OutcomePromised:
		if p.Ballot != at.ballot {
			m.without(at, from, "replica promised another ballot")
			return
		}
		err := checkStates(p.States)
		if at.with != nil && len(p.Joint) != 2 {
			err = fmt.Errorf("%w promise: joint ballot with %d registers", topology.ErrInvalid, len(p.Joint))
		}
		if err != nil {
			m.without(at, from, err.Error())
			return
		}
		p.States = sortedStates(p.States)
		at.promises[from] = p
		if r, ok := at.g.Replica(from); ok && from != m.cfg.Self {
			at.answered[from] = r.Disk
		}
		m.enough(at)
	case topology.OutcomeHigher:
		m.fail(at, "a higher ballot was promised")
	case topology.OutcomeClosed:
		m.closedAt(at, from, p.Known)
	case topology.OutcomeUnknown:
		m.owe(from, m.chainOf(at, p.Have), func() {
			if m.current(at, proposing) {
				m.sendPropose(at, from)
			}
		})
	default:
		m.without(at, from, string(p.Outcome)+" "+p.Text)
	}
}

// leaderGrace is how long an attempt that has promises enough waits for that of a leader that is up: with it nothing needs
// to be copied, and no lease needs to run out (P8).
const leaderGrace = 50 * time.Millisecond

// enough goes on when the promises suffice.
func (m *Machine) enough(at *attempt) {
	if at.phase != proposing || counted(m, &at.g, at.promises) < m.needFor(at) {
		return
	}
	if at.waits.IsZero() {
		at.waits = m.now.Add(leaderGrace)
	}
	if !at.forced && m.needFor(at) < topology.Majority(len(at.g.Replicas)) && !m.witnessed(&at.g) {
		return
	}
	if !m.covered(at) {
		if len(at.promises)+len(at.out) >= len(at.g.Replicas) {
			m.fail(at, "acknowledged records are missing on all responding replicas")
		}
		return
	}
	if m.awaitsWritable(at) {
		return
	}
	_, promised := at.promises[at.g.Leader]
	_, out := at.out[at.g.Leader]
	if gone, _ := m.leaderGone(&at.g); promised || out || !m.now.Before(at.waits) || gone && !m.saysGoodbye(&at.g) || at.g.ID() == topology.Genesis {
		m.confirm(at)
	}
}

// witnessed: a broker whose disk replaced one of g is up, or is this one. Where this one may decide alone for the lack of others, that one knows
// whether it has done so before: if this disk is an earlier copy of itself, it is refused there (O12).
func (m *Machine) witnessed(g *topology.Generation) bool {
	for _, r := range g.Replicas {
		p, ok := m.peers[r.Ordinal]
		if m.superseded(r) && (ok && p.up || r.Ordinal == m.cfg.Self) {
			return true
		}
	}
	return false
}

// saysGoodbye: the leader of g wants to go, and still answers.
func (m *Machine) saysGoodbye(g *topology.Generation) bool {
	p, ok := m.peers[g.Leader]
	return ok && p.up && p.leaving && p.info.Run == g.Run && !m.silent[g.ID()]
}

// closedAt is an answer that the generation is closed. When the decisions that came with it do not tell by what, the rest
// is asked for.
func (m *Machine) closedAt(at *attempt, from topology.Ordinal, known []topology.Decision) {
	m.learnAll(known)
	if m.attempts[at.g.ID()] == at {
		m.fail(at, "already closed by another broker")
		m.fetchDecisions(from)
	}
}

// without goes on when a replica cannot be counted on.
func (m *Machine) without(at *attempt, o topology.Ordinal, why string) {
	at.out[o] = why
	m.failIfHopeless(at)
	if m.attempts[at.g.ID()] == at {
		m.enough(at)
	}
}

func (m *Machine) failIfHopeless(at *attempt) {
	if len(at.g.Replicas)-len(at.out) < m.needFor(at) {
		m.fail(at, "too few replicas responded")
	}
}

// fail gives an attempt up. The next one comes after a random wait, longer each time, so that two proposers do not keep
// each other from deciding.
func (m *Machine) fail(at *attempt, why string) {
	id := at.g.ID()
	if m.attempts[id] != at {
		return
	}
	for _, g := range at.closing() {
		id := g.ID()
		delete(m.attempts, id)
		m.failures[id]++
		grow := time.Duration(1 + min(m.failures[id]-1, 5))
		m.notBefore[id] = m.now.Add(m.between(m.cfg.BackOff, 6*m.cfg.BackOff) * grow)
		m.scheduleFinish(id)
	}
	fields := []Field{{"token", int64(at.g.Start)}, {"version", uint32(at.g.Version)}, {"why", why}}
	for _, o := range slices.Sorted(maps.Keys(at.out)) {
		fields = append(fields, Field{fmt.Sprintf("broker%d", o), at.out[o]})
	}
	if m.failures[id] >= warnAfterFailures {
		m.warn("repeatedly failed to close a generation; will retry", fields...)
	}
	m.note(Debug, "failed to close a generation", fields...)
}

// confirm makes sure that a majority of those that the decision names as replicas is there, and each leader (R4). A
// decision that was accepted before is finished as it is.
func (m *Machine) confirm(at *attempt) {
	if at.phase == proposing {
		d, ok := m.bound(at)
		if !ok {
			return
		}
		if d != nil {
			m.takeOver(at, d)
			return
		}
		at.phase = confirming
	}
	if at.split >= 0 && (!m.isUp(at.split) || m.leaver(at.split)) { // R4: N may have changed meanwhile
		m.unsplit(at)
	}
	next := m.nextOf(at)
	if next == nil {
		m.fail(at, "not all brokers are known")
		return
	}
	if m.present(at, next) {
		m.decide(at, next)
		return
	}
	waits := false
	for i := range next {
		for _, r := range next[i].Replicas {
			if _, ok := at.asked[r.Ordinal]; !ok && at.answered[r.Ordinal] != r.Disk && m.absent(r) == "" {
				m.askPresence(at, r.Ordinal)
			}
			waits = waits || at.asked[r.Ordinal] && at.answered[r.Ordinal] != r.Disk
		}
	}
	switch {
	case waits:
	case at.split >= 0: // rather as it was than not at all
		m.unsplit(at)
		m.confirm(at)
	default:
		m.fail(at, "too few replicas of the next generation are available")
	}
}

// unsplit goes on without the broker for which a range was to be split.
func (m *Machine) unsplit(at *attempt) {
	delete(m.splits, at.split)
	at.split, at.reason = -1, "finish"
}

// withdraw gives up an attempt that has sealed nothing: the broker for which a range was to be split does not answer. It asks again.
func (m *Machine) withdraw(at *attempt) {
	delete(m.splits, at.split)
	delete(m.attempts, at.g.ID())
}

// askPresence asks a broker whether it is there. While a range is split those who write to it are held up, so there is a moment only.
func (m *Machine) askPresence(at *attempt, to topology.Ordinal) {
	at.asked[to] = true
	patience := m.cfg.ProposeTimeout
	if at.split >= 0 && at.phase != inviting {
		patience /= 4
	}
	m.call(to, m.digest(), patience, func(resp any, err error) {
		at.asked[to] = false
		if d, ok := resp.(topology.Digest); ok && err == nil {
			m.heardDigest(to, d)
			at.answered[to] = d.Broker.Disk
		}
		switch {
		case m.current(at, confirming):
			m.confirm(at)
		case m.current(at, inviting) && at.answered[to] == uuid.Nil:
			m.withdraw(at)
		case m.current(at, inviting):
			m.seekPromises(at)
		}
	})
}

// present is R4 for all generations that would follow.
func (m *Machine) present(at *attempt, next []topology.Generation) bool {
	for i := range next {
		here := 0
		for j, r := range next[i].Replicas {
			if at.answered[r.Ordinal] == r.Disk {
				here++
			} else if j == 0 {
				return false
			}
		}
		if here < topology.Majority(len(next[i].Replicas)) {
			return false
		}
	}
	return true
}

// takeOver finishes the decision of another attempt: it may have been decided (O2). Its ends are durable at a majority, as
// its proposer saw to that before it asked anybody to accept it.
func (m *Machine) takeOver(at *attempt, d *topology.Decision) {
	own := *d
	own.Ballot = at.ballot
	at.decision = &own
	at.polls = m.unknownLease()
	m.askAccept(at)
}

func (m *Machine) askAccept(at *attempt) {
	at.phase = accepting
	at.deadline = m.phaseDeadline(at)
	at.out = map[topology.Ordinal]string{}
	for _, r := range othersFirst(at.g.Replicas, m.cfg.Self) {
		if why := m.absent(r); why != "" {
			at.out[r.Ordinal] = why
			continue
		}
		m.sendAccept(at, r.Ordinal)
	}
	m.failIfHopeless(at)
}

func (m *Machine) sendAccept(at *attempt, to topology.Ordinal) {
	req := topology.Accept{Closing: at.closing(), Decision: *at.decision}
	m.callReplica(at, to, req, func(resp any, err error) {
		if !m.current(at, accepting) {
			m.sideEffects(resp)
			return
		}
		m.accepted(at, to, resp, err)
	})
}

func (m *Machine) accepted(at *attempt, from topology.Ordinal, resp any, err error) {
	a, ok := resp.(topology.Accepted)
	if err != nil || !ok {
		m.without(at, from, fmt.Sprint(err))
		return
	}
	m.seeBallot(a.Ballot)
	switch a.Outcome {
	case topology.OutcomeAccepted:
		if a.Ballot != at.ballot {
			m.without(at, from, "replica accepted another ballot")
			return
		}
		at.accepts[from] = true
		if counted(m, &at.g, at.accepts) >= m.needFor(at) {
			m.decided(at)
		}
	case topology.OutcomeHigher:
		m.fail(at, "a higher ballot was promised")
	case topology.OutcomeClosed:
		m.closedAt(at, from, a.Known)
	case topology.OutcomeUnknown:
		m.owe(from, m.chainOf(at, a.Have), func() {
			if m.current(at, accepting) {
				m.sendAccept(at, from)
			}
		})
	default:
		m.without(at, from, string(a.Outcome)+" "+a.Text)
	}
}

// decided: a majority has accepted, which nothing can change any more. It is persisted here before anybody hears of it and
// before the first append (O3).
func (m *Machine) decided(at *attempt) {
	for _, g := range at.closing() {
		delete(m.attempts, g.ID())
	}
	d := *at.decision
	if err := m.learn(d, at.polls); err != nil {
		m.note(Warn, "failed to apply a local decision", Field{"tx", d.Tx}, Field{"error", err})
		return
	}
	known := m.closed[at.g.ID()]
	for _, o := range m.peerOrdinals() {
		m.owe(o, []*topology.Decision{known}, nil)
	}
}

// expire goes on with attempts that have waited enough, and gives up those that take too long.
func (m *Machine) expire() {
	if len(m.attempts) == 0 {
		return
	}
	ids := slices.SortedFunc(maps.Keys(m.attempts), compareIDs)
	for _, id := range ids {
		at := m.attempts[id]
		if at == nil {
			continue // it ended with another
		}
		if !m.now.Before(at.deadline) {
			m.fail(at, "timed out")
		} else {
			m.reportProgress(at)
			m.enough(at)
		}
	}
}
