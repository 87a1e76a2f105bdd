package ownership

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// register is what this broker, a replica of closing, promised and accepted (O1, O2). It is persisted, but for what
// follows accepted.
type register struct {
	closing  topology.Generation
	promised topology.Ballot
	accepted *topology.Decision

	sealed    *Sealed // of the ballot that is promised now, nil until replication has answered
	sealing   bool    // replication was asked
	copying   *copying
	keptParts int       // how many parts the persisted ends of accepted are in
	finishAt  time.Time // O7
	contests  int       // how often another broker was promised it
}

// copying is a Copy on its way.
type copying struct {
	ask    ask
	ballot topology.Ballot
}

func (m *Machine) registerIDs() []topology.GenerationID {
	ids := make([]topology.GenerationID, 0, len(m.registers))
	for id := range m.registers {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, compareIDs)
	return ids
}

// standing is how a replica stands to a generation that somebody wants to close. Outcome is empty when it may promise.
type standing struct {
	outcome topology.Outcome
	have    topology.Version
	known   []topology.Decision
	text    string
}

func (m *Machine) standing(from topology.Ordinal, closing []topology.Generation) standing {
	if len(closing) != 1 && len(closing) != 2 {
		return standing{outcome: topology.OutcomeFailed, text: fmt.Sprintf("cannot close %d generations at once", len(closing))}
	}
	if len(closing) == 2 && (closing[0].End != closing[1].Start || closing[0].ID() == closing[1].ID()) {
		return standing{outcome: topology.OutcomeFailed, text: "generations are not adjacent"}
	}
	for i := range closing { // for both or for neither (O10)
		if s := m.standingOf(from, &closing[i]); s.outcome != "" {
			return s
		}
	}
	return standing{}
}

func (m *Machine) standingOf(from topology.Ordinal, g *topology.Generation) standing {
	id := g.ID()
	if _, ok := m.closed[id]; ok {
		return standing{outcome: topology.OutcomeClosed, known: m.knownFor(from, id)}
	}
	if id == topology.Genesis {
		return m.standingGenesis(g)
	}
	if _, ok := m.gens[id]; !ok {
		if m.have(g.Range) >= g.Version { // F13: it was closed, by what this broker has pruned
			known, _ := m.bounded(from, m.chain(g.Range, g.Version))
			return standing{outcome: topology.OutcomeClosed, known: known}
		}
		return standing{outcome: topology.OutcomeUnknown, have: m.least(g.Range)}
	}
	if m.isTruncating(id) {
		return standing{outcome: topology.OutcomeFailed, text: "the generation is closed"}
	}
	own := m.gens[id]
	if !m.votes(&own) {
		return standing{outcome: topology.OutcomeNotReplica, text: fmt.Sprintf("disk %v of broker %d", m.cfg.Disk, m.cfg.Self)}
	}
	return standing{}
}

// standingGenesis: the members of the first register come with the proposal, so all proposals must name the same ones.
func (m *Machine) standingGenesis(g *topology.Generation) standing {
	if r, ok := m.registers[topology.Genesis]; ok && !reflect.DeepEqual(r.closing.Replicas, g.Replicas) {
		return standing{outcome: topology.OutcomeFailed, text: "genesis was promised to a different replica set"}
	}
	if !m.votes(g) {
		return standing{outcome: topology.OutcomeNotReplica, text: fmt.Sprintf("disk %v of broker %d", m.cfg.Disk, m.cfg.Self)}
	}
	return standing{}
}

// register is made with the first promise or acceptance.
func (m *Machine) register(g topology.Generation) *register {
	id := g.ID()
	r, ok := m.registers[id]
	if !ok {
		if known, ok := m.gens[id]; ok {
			g = known
		}
		r = &register{closing: g}
		m.registers[id] = r
	}
	return r
}

// promisedFor is the highest ballot that was promised for any of the generations.
func (m *Machine) promisedFor(closing []topology.Generation) topology.Ballot {
	var highest topology.Ballot
	for _, g := range closing {
		if r, ok := m.registers[g.ID()]; ok && r.promised.Compare(highest) > 0 {
			highest = r.promised
		}
	}
	return highest
}

// waiter is a proposal that waits for the seal of what it closes.
type waiter struct {
	ask    ask
	ballot topology.Ballot
	ids    []topology.GenerationID
}

// propose answers O1: the promise is persisted, the generation sealed, and the ends told when they are durable. A joint ballot
// is promised for both generations or for neither (O10).
func (m *Machine) propose(a ask, p topology.Propose) {
	m.seeBallot(p.Ballot)
	m.heardSize(p.Size, p.Epoch)
	m.wantsToLead(p)
	if s := m.standing(a.from, p.Closing); s.outcome != "" {
		m.reply(a, topology.Promise{Outcome: s.outcome, Ballot: p.Ballot, Have: s.have, Known: s.known, Text: s.text})
		return
	}
	if higher := m.promisedFor(p.Closing); p.Ballot.Compare(higher) < 0 {
		m.reply(a, topology.Promise{Outcome: topology.OutcomeHigher, Ballot: higher})
		return
	}
	w := &waiter{ask: a, ballot: p.Ballot}
	var list []*register
	for _, g := range p.Closing {
		list, w.ids = append(list, m.register(g)), append(w.ids, g.ID())
	}
	var kept Persist
	for _, r := range list {
		if p.Ballot.Compare(r.promised) > 0 {
			m.promise(r, p.Ballot)
			kept.Puts = append(kept.Puts, m.registerKVs(r, false)...)
		}
	}
	if len(kept.Puts) > 0 {
		m.emit(kept)
	}
	for _, r := range list {
		if r.sealed == nil && !r.sealing { // of a ballot that is new, or it failed before
			m.seal(r)
		}
	}
	m.waiters = slices.DeleteFunc(m.waiters, func(o *waiter) bool {
		return o.ask.from == a.from && a.call == 0 && o.ask.call == 0 && slices.Equal(o.ids, w.ids)
	})
	m.waiters = append(m.waiters, w)
	m.answerWaiters()
}

// promise moves a register to a higher ballot. Those that wait at a lower one are told.
func (m *Machine) promise(r *register, b topology.Ballot) {
	id := r.closing.ID()
	r.promised, r.sealed, r.sealing = b, nil, false
	if b.Ordinal != m.cfg.Self {
		m.note(Info, "promised a ballot and sealed the generation", Field{"token", int64(id.Start)}, Field{"version", uint32(id.Version)},
			Field{"proposer", int(b.Ordinal)}, Field{"round", b.Round})
	}
	m.answerWaiters()
	if r.copying != nil {
		m.reply(r.copying.ask, topology.Copied{Outcome: topology.OutcomeHigher, Ballot: b})
		r.copying = nil
	}
	if at, ok := m.attempts[id]; ok && at.ballot.Compare(b) < 0 {
		m.fail(at, "preempted by a higher ballot")
	}
	if b.Ordinal != m.cfg.Self || b.Run != m.cfg.Run {
		m.holdOff(r)
	}
	m.scheduleFinish(id)
}

func (m *Machine) seal(r *register) {
	if r.closing.ID() == topology.Genesis { // nothing was ever written
		r.sealed = &Sealed{Gen: topology.Genesis, Ballot: r.promised}
		return
	}
	r.sealing = true
	m.emit(Seal{r.closing, r.promised})
	m.emit(Changed{})
}

func (m *Machine) sealed(ev Sealed) {
	r, ok := m.registers[ev.Gen]
	if !ok || r.promised != ev.Ballot {
		return // sealed for a ballot that is over; that of the higher one is on its way
	}
	r.sealed, r.sealing = &ev, false
	if m.attempts[ev.Gen] != nil && m.paged(len(ev.States)) { // other replicas cache them as they respond
		m.pages.addTable(stateTable(ev.States))
	}
	m.answerWaiters()
	if ev.Err != nil {
		r.sealed = nil
	}
}

// answerWaiters answers the proposals whose answer is known now.
func (m *Machine) answerWaiters() {
	rest := m.waiters[:0:0]
	for _, w := range m.waiters {
		if p, ok := m.answerTo(w); ok {
			m.reply(w.ask, p)
		} else {
			rest = append(rest, w)
		}
	}
	m.waiters = rest
}

func (m *Machine) answerTo(w *waiter) (topology.Promise, bool) {
	p := topology.Promise{Outcome: topology.OutcomePromised, Ballot: w.ballot}
	sealed := 0
	for _, id := range w.ids {
		r, ok := m.registers[id]
		if !ok {
			return topology.Promise{Outcome: topology.OutcomeClosed, Known: m.knownFor(w.ask.from, id)}, true
		}
		if r.promised != w.ballot {
			return topology.Promise{Outcome: topology.OutcomeHigher, Ballot: r.promised}, true
		}
		s := r.sealed
		if s == nil {
			continue
		}
		if s.Err != nil {
			return topology.Promise{Outcome: topology.OutcomeFailed, Ballot: w.ballot, Text: s.Err.Error()}, true
		}
		sealed++
		p.LeaseMS = max(p.LeaseMS, (s.LeaseLeft + time.Millisecond - 1).Milliseconds())
		p.WasLeader = s.WasLeader
		if len(w.ids) == 1 {
			p.States, p.Accepted = s.States, r.accepted
		} else {
			p.States, p.Joint = append(p.States, s.States...), append(p.Joint, r.accepted)
		}
	}
	return p, sealed == len(w.ids)
}

// accept answers O2. Accepting is also a promise of that ballot and seals the generation (F3).
func (m *Machine) accept(a ask, p topology.Accept) {
	b := p.Decision.Ballot
	m.seeBallot(b)
	if s := m.standing(a.from, p.Closing); s.outcome != "" {
		m.reply(a, topology.Accepted{Outcome: s.outcome, Ballot: b, Have: s.have, Known: s.known, Text: s.text})
		return
	}
	var ids []topology.GenerationID
	for _, g := range p.Closing {
		ids = append(ids, g.ID())
	}
	if err := checkDecision(&p.Decision); err != nil || !slices.Equal(p.Decision.Closes, ids) {
		m.reply(a, topology.Accepted{Outcome: topology.OutcomeFailed, Ballot: b, Text: "invalid decision"})
		return
	}
	if higher := m.promisedFor(p.Closing); b.Compare(higher) < 0 {
		m.reply(a, topology.Accepted{Outcome: topology.OutcomeHigher, Ballot: higher})
		return
	}
	var kept Persist
	var higher []*register
	for _, g := range p.Closing { // all or none, as one change (O10)
		r := m.register(g)
		if r.accepted != nil && r.accepted.Ballot == b {
			continue
		}
		if b.Compare(r.promised) > 0 {
			m.promise(r, b)
			higher = append(higher, r)
		}
		r.accepted = &p.Decision
		kept.Puts = append(kept.Puts, m.registerKVs(r, true)...)
		kept.Dels = append(kept.Dels, staleAccepted(r)...)
	}
	if len(kept.Puts) > 0 {
		m.emit(kept)
	}
	for _, r := range higher {
		m.seal(r)
	}
	m.sawProgress(b)
	m.reply(a, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: b})
}

// copy makes up what this replica lacks before a decision (O2). Only the ballot that is promised may add to a sealed
// generation.
func (m *Machine) copy(a ask, c topology.Copy) {
	m.seeBallot(c.Ballot)
	if _, ok := m.closed[c.Closing]; ok {
		m.reply(a, topology.Copied{Outcome: topology.OutcomeClosed, Ballot: c.Ballot})
		return
	}
	r, ok := m.registers[c.Closing]
	switch {
	case !ok || c.Ballot.Compare(r.promised) > 0:
		m.reply(a, topology.Copied{Outcome: topology.OutcomeFailed, Ballot: c.Ballot, Text: "this replica did not promise that ballot"})
	case c.Ballot.Compare(r.promised) < 0:
		m.reply(a, topology.Copied{Outcome: topology.OutcomeHigher, Ballot: r.promised})
	case r.copying != nil:
		m.reply(a, topology.Copied{Outcome: topology.OutcomeFailed, Ballot: c.Ballot, Text: "a copy is already in progress"})
	default:
		r.copying = &copying{a, c.Ballot}
		m.emit(Fetch{r.closing, c.Ballot, c.Pieces})
	}
}

func (m *Machine) fetched(ev Fetched) {
	r, ok := m.registers[ev.Gen]
	if !ok || r.copying == nil || r.copying.ballot != ev.Ballot {
		return
	}
	a := r.copying.ask
	r.copying = nil
	m.scheduleFinish(ev.Gen)
	if ev.Err != nil {
		m.reply(a, topology.Copied{Outcome: topology.OutcomeFailed, Ballot: ev.Ballot, Text: ev.Err.Error()})
		return
	}
	m.reply(a, topology.Copied{Outcome: topology.OutcomeCopied, Ballot: ev.Ballot})
}

// commit answers O3. A decision is taken in only after the one that made what it closes, so a replica always knows where
// stretches begin (F13).
func (m *Machine) commit(a ask, c topology.Commit) {
	err := m.learn(c.Decision, m.unknownLease())
	if err == nil {
		m.reply(a, topology.Committed{Outcome: topology.OutcomeAccepted})
		return
	}
	if !errors.Is(err, errParentUnknown) && !errors.Is(err, errEndsMissing) {
		m.note(Warn, "decision rejected", Field{"peer", int(a.from)}, Field{"tx", c.Decision.Tx}, Field{"error", err})
		m.reply(a, topology.Committed{Outcome: topology.OutcomeFailed})
		return
	}
	resp := topology.Committed{Outcome: topology.OutcomeUnknown}
	for i := range c.Decision.Next {
		if have := m.least(c.Decision.Next[i].Range); i == 0 || have < resp.Have {
			resp.Have = have
		}
	}
	m.reply(a, resp)
	if len(c.Decision.Closes) > 1 { // what came before may lie in other ranges too
		m.fetchDecisions(a.from)
	}
}

// scheduleFinish draws when this replica finishes a sealed generation that nobody has decided (O7).
func (m *Machine) scheduleFinish(id topology.GenerationID) {
	if r, ok := m.registers[id]; ok {
		grow := time.Duration(1 + min(m.failures[id], 4))
		r.finishAt = m.now.Add(m.between(m.cfg.FinishWait, 3*m.cfg.FinishWait) * grow)
	}
}

// finishes tells whether this replica should finish what it has sealed (O7). A proposer that is up has the time of one more round: where all are
// busy, those who finish the work of others would keep each other from it.
func (m *Machine) finishes(r *register) bool {
	at := r.finishAt
	if p, ok := m.peers[r.promised.Ordinal]; ok && p.up && p.info.Run == r.promised.Run {
		at = at.Add(m.cfg.ProposeTimeout)
	}
	return !m.now.Before(at)
}

// holdOff leaves a generation to the broker whose ballot was promised, for a while: twice as long each time, as where the ends of very many logs, or busy
// brokers, make an attempt long, all would keep each other from deciding.
func (m *Machine) holdOff(r *register) {
	grow := time.Duration(1) << min(r.contests, maxHoldOff)
	r.contests++
	m.notBefore[r.closing.ID()] = m.now.Add(m.between(m.cfg.FinishWait, 3*m.cfg.FinishWait) * grow)
}

// maxHoldOff bounds how often that doubles.
const maxHoldOff = 4

// holdOffNoMore ends the wait for a broker that is gone.
func (m *Machine) holdOffNoMore(gone topology.Ordinal) {
	for id, r := range m.registers {
		if r.promised.Ordinal == gone {
			if soon := m.now.Add(3 * m.cfg.FinishWait); m.notBefore[id].After(soon) {
				m.notBefore[id] = soon
			}
		}
	}
}
