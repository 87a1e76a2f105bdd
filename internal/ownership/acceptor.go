package ownership

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// acceptor is the Paxos acceptor of the generations that this broker replicates (O1, O2). It handles
// a proposal in four steps:
//
//  1. Check that the generation is open, that this disk is its replica, and that no higher ballot
//     has been promised.
//  2. Persist the promise.
//  3. Have replication seal the generation.
//  4. Respond once the seal has completed, with the durable log ends and any accepted decision.
//
// A joint ballot is promised and accepted for both generations or for neither, in one Persist (O10).
//
// Invariants: a register exists only while no decision for its generation is known, its promised
// ballot never decreases, and Accepted.Ballot <= Promised.
type acceptor struct {
	*protocol

	waiters []sealWaiter // each gets one response, unless its sender repeats the request
}

// registerSet holds the registers. Only the acceptor modifies it; to other parts, an entry means that
// the generation is sealed. An entry appears with the first promise, and stays until a decision closes
// the generation. The one exception is in dropForeignGenesis.
type registerSet map[topology.GenerationID]*register

// register is the acceptor's state for one generation. Only the RegisterState is persisted.
type register struct {
	RegisterState
	sealing bool    // a Seal for Promised is in flight
	sealed  *Sealed // its result; no promise is answered while this is nil
	copying *caller // of the Copy in flight, which has the ballot Promised
}

// sealWaiter is a proposal that waits for its generations to be sealed.
type sealWaiter struct {
	from   caller
	ballot topology.Ballot         // promised in all their registers; a higher promise ends the wait
	ids    []topology.GenerationID // in ring order
}

func restoreRegisters(states []RegisterState) registerSet {
	registers := registerSet{}
	for _, st := range states {
		registers[st.Closing.ID()] = &register{RegisterState: st}
	}
	return registers
}

// dropForeignGenesis deletes a promise for genesis that this broker made under an earlier disk id
// (P5). It cannot complete that genesis, and the others would wait for it to report a new database.
// The other promisers reject a different replica set, so at most one genesis is decided.
func (a *acceptor) dropForeignGenesis() {
	if r := a.registers[topology.Genesis]; r != nil && !a.members.votes(&r.Closing) {
		delete(a.registers, topology.Genesis)
		a.emit(Persist{Dels: registerKeys(r)})
	}
}

// resealAll seals the generations that were promised before a restart.
func (a *acceptor) resealAll() {
	for _, id := range sortedIDs(a.registers) {
		a.backoff.scheduleFinish(id)
		if id != topology.Genesis {
			a.seal(a.registers[id])
		}
	}
}

// rejection is the reason that a replica cannot vote, whatever the ballot.
type rejection struct {
	outcome topology.Outcome
	have    topology.Version    // with OutcomeUnknown: the replica lacks the decisions above this version
	known   []topology.Decision // with OutcomeClosed: the decisions that the proposer lacks
	text    string              // for the log
}

// checkAll returns nil if this broker may vote on closing the generations together. asHeir lets it
// vote for a former id of its disk (O21).
func (a *acceptor) checkAll(from topology.Ordinal, closing []topology.Generation, asHeir bool) *rejection {
	if len(closing) != 1 && len(closing) != 2 {
		return &rejection{outcome: topology.OutcomeFailed, text: fmt.Sprintf("cannot close %d generations at once", len(closing))}
	}
	if len(closing) == 2 && (closing[0].End != closing[1].Start || closing[0].ID() == closing[1].ID()) {
		return &rejection{outcome: topology.OutcomeFailed, text: "generations are not adjacent"}
	}
	for i := range closing {
		if no := a.check(from, &closing[i], asHeir); no != nil {
			return no
		}
	}
	return nil
}

func (a *acceptor) check(from topology.Ordinal, g *topology.Generation, asHeir bool) *rejection {
	id := g.ID()
	switch known := a.history.Generation(id); {
	case a.history.ClosedBy(id) != nil:
		return &rejection{outcome: topology.OutcomeClosed, known: a.history.Descendants(from, id)}
	case id == topology.Genesis: // its replicas come with the proposal, so all proposals must agree
		if r := a.registers[id]; r != nil && !slices.Equal(r.Closing.Replicas, g.Replicas) {
			return &rejection{outcome: topology.OutcomeFailed, text: "genesis was promised to a different replica set"}
		}
	case known == nil:
		lowest, highest := a.history.Versions(g.Range)
		if highest < g.Version {
			return &rejection{outcome: topology.OutcomeUnknown, have: lowest}
		}
		later, _ := a.history.Batch(from, a.history.Chain(g.Version, []topology.Generation{*g}))
		return &rejection{outcome: topology.OutcomeClosed, known: later} // it was pruned (F13)
	case a.deriver.isTruncating(id):
		return &rejection{outcome: topology.OutcomeFailed, text: "the generation is closed"}
	default:
		g = known
	}
	if !a.members.votes(g) && !(asHeir && id != topology.Genesis && a.members.inherits(g)) {
		return &rejection{outcome: topology.OutcomeNotReplica, text: fmt.Sprintf("disk %v of broker %d", a.cfg.Disk, a.cfg.Self)}
	}
	return nil
}

// register returns the register of g, which it creates on first use.
func (a *acceptor) register(g topology.Generation) *register {
	id := g.ID()
	if a.registers[id] == nil {
		a.registers[id] = &register{RegisterState: RegisterState{Closing: *cmp.Or(a.history.Generation(id), &g)}}
	}
	return a.registers[id]
}

// highestPromise returns the highest ballot that was promised for any of the generations.
func (a *acceptor) highestPromise(closing []topology.Generation) (highest topology.Ballot) {
	for _, g := range closing {
		if r := a.registers[g.ID()]; r != nil && r.Promised.Compare(highest) > 0 {
			highest = r.Promised
		}
	}
	return highest
}

func generationIDs(gens []topology.Generation) (ids []topology.GenerationID) {
	for i := range gens {
		ids = append(ids, gens[i].ID())
	}
	return ids
}

// propose handles phase one (O1); propose.go has the proposer's side.
func (a *acceptor) propose(from caller, p topology.Propose) {
	if no := a.checkAll(from.broker, p.Closing, p.Forced); no != nil {
		a.rpc.reply(from, topology.Promise{Outcome: no.outcome, Ballot: p.Ballot, Have: no.have, Known: no.known, Text: no.text})
		return
	}
	if higher := a.highestPromise(p.Closing); p.Ballot.Compare(higher) < 0 {
		a.rpc.reply(from, topology.Promise{Outcome: topology.OutcomeHigher, Ballot: higher})
		return
	}
	var registers []*register
	for _, g := range p.Closing {
		registers = append(registers, a.register(g))
	}
	var promises []KV
	for _, r := range registers {
		if p.Ballot.Compare(r.Promised) > 0 {
			a.promise(r, p.Ballot)
			promises = append(promises, registerKV(r))
		}
	}
	a.persist(promises)
	for _, r := range registers {
		if r.sealed == nil && !r.sealing { // the ballot is new, or its seal failed
			a.seal(r)
		}
	}
	ids := generationIDs(p.Closing)
	a.waiters = slices.DeleteFunc(a.waiters, func(w sealWaiter) bool { // a peer's retry replaces its request
		return w.from.broker == from.broker && !from.local && !w.from.local && slices.Equal(w.ids, ids)
	})
	a.waiters = append(a.waiters, sealWaiter{from, p.Ballot, ids})
	a.respondToWaiters()
}

// promise raises a register's ballot and rejects the requests that wait at a lower one. The caller
// persists the register.
func (a *acceptor) promise(r *register, b topology.Ballot) {
	id := r.Closing.ID()
	r.Promised = b
	r.sealed = nil // the previous ballot may have had tails copied, so the ends must be read again
	r.sealing = false
	if b.Ordinal != a.cfg.Self {
		a.log(Info, "promised a ballot and sealed the generation", about(id, Field{"proposer", int(b.Ordinal)}, Field{"round", b.Round})...)
	}
	a.respondToWaiters()
	a.endCopy(r, topology.Copied{Outcome: topology.OutcomeHigher, Ballot: b})
	a.proposer.preempt(id, b)
	if b.Ordinal != a.cfg.Self || b.Run != a.cfg.Run {
		a.backoff.yield(id)
	}
	a.backoff.scheduleFinish(id)
}

func (a *acceptor) seal(r *register) {
	if r.Closing.ID() == topology.Genesis { // it has no logs
		r.sealed = &Sealed{Gen: topology.Genesis, Ballot: r.Promised}
		return
	}
	r.sealing = true
	a.emit(Seal{r.Closing, r.Promised})
	a.emit(Changed{})
}

func (a *acceptor) isSealing(g topology.Generation) bool {
	r := a.registers[g.ID()]
	return r != nil && r.sealing
}

// sealed completes a seal. A proposing broker needs its own pages to restore the peers' promises.
func (a *acceptor) sealed(ev Sealed, proposing bool) {
	r := a.registers[ev.Gen]
	if r == nil || r.Promised != ev.Ballot {
		return // the seal for the higher ballot is in flight
	}
	r.sealed, r.sealing = &ev, false
	if proposing && a.encoder.paged(len(ev.States)) { // other replicas cache them as they respond
		a.encoder.cache.Add(pages.States(ev.States))
	}
	a.respondToWaiters()
	if ev.Err != nil {
		r.sealed = nil
	}
}

// respondToWaiters responds to the proposals whose outcome is known.
func (a *acceptor) respondToWaiters() {
	a.waiters = slices.DeleteFunc(a.waiters, func(w sealWaiter) bool {
		p, ready := a.responseTo(w)
		if ready {
			a.rpc.reply(w.from, p)
		}
		return ready
	})
}

func (a *acceptor) responseTo(w sealWaiter) (p topology.Promise, ready bool) {
	p, ready = topology.Promise{Outcome: topology.OutcomePromised, Ballot: w.ballot}, true
	for _, id := range w.ids {
		switch r := a.registers[id]; {
		case r == nil:
			return topology.Promise{Outcome: topology.OutcomeClosed, Known: a.history.Descendants(w.from.broker, id)}, true
		case r.Promised != w.ballot:
			return topology.Promise{Outcome: topology.OutcomeHigher, Ballot: r.Promised}, true
		case r.sealed == nil:
			ready = false
		case r.sealed.Err != nil:
			return topology.Promise{Outcome: topology.OutcomeFailed, Ballot: w.ballot, Text: r.sealed.Err.Error()}, true
		default:
			p.LeaseMS, p.WasLeader = max(p.LeaseMS, (r.sealed.LeaseLeft+time.Millisecond-1).Milliseconds()), r.sealed.WasLeader
			if len(w.ids) == 1 {
				p.States, p.Accepted = r.sealed.States, r.Accepted
			} else {
				p.States, p.Joint = append(p.States, r.sealed.States...), append(p.Joint, r.Accepted)
			}
		}
	}
	return p, ready
}

// accept handles phase two (O2); accept.go has the proposer's side. A replica may have missed phase one,
// so accepting also promises the ballot and seals (F3).
func (a *acceptor) accept(from caller, p topology.Accept) {
	b := p.Decision.Ballot
	if no := a.checkAll(from.broker, p.Closing, true); no != nil { // an heir has lost records, but no vote
		a.rpc.reply(from, topology.Accepted{Outcome: no.outcome, Ballot: b, Have: no.have, Known: no.known, Text: no.text})
		return
	}
	if history.Validate(&p.Decision) != nil || !slices.Equal(p.Decision.Closes, generationIDs(p.Closing)) {
		a.rpc.reply(from, topology.Accepted{Outcome: topology.OutcomeFailed, Ballot: b, Text: "invalid decision"})
		return
	}
	if higher := a.highestPromise(p.Closing); b.Compare(higher) < 0 {
		a.rpc.reply(from, topology.Accepted{Outcome: topology.OutcomeHigher, Ballot: higher})
		return
	}
	var change Persist
	var unsealed []*register
	for _, g := range p.Closing {
		r := a.register(g)
		if r.Accepted != nil && r.Accepted.Ballot == b {
			continue
		}
		if b.Compare(r.Promised) > 0 {
			a.promise(r, b)
			unsealed = append(unsealed, r)
		}
		change.Dels = append(change.Dels, partKeys(acceptedPrefix, g.ID(), partCount(&p.Decision), partCount(r.Accepted))...)
		r.Accepted = &p.Decision
		change.Puts = append(append(change.Puts, a.encoder.endParts(acceptedPrefix, g.ID(), r.Accepted.Ends)...), registerKV(r))
		change.Puts = append(change.Puts, importParts(r.Accepted)...)
	}
	a.persist(change.Puts, change.Dels...)
	for _, r := range unsealed {
		a.seal(r)
	}
	a.backoff.sawProgress(b)
	a.rpc.reply(from, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: b})
}

// copyTails fetches the records that this replica lacks before a decision (O2). Only the promised
// ballot may append to a sealed generation.
func (a *acceptor) copyTails(from caller, c topology.Copy) {
	switch r := a.registers[c.Closing]; {
	case a.history.ClosedBy(c.Closing) != nil:
		a.rpc.reply(from, topology.Copied{Outcome: topology.OutcomeClosed, Ballot: c.Ballot})
	case r == nil || c.Ballot.Compare(r.Promised) > 0:
		a.rpc.reply(from, topology.Copied{Outcome: topology.OutcomeFailed, Ballot: c.Ballot, Text: "this replica did not promise that ballot"})
	case c.Ballot.Compare(r.Promised) < 0:
		a.rpc.reply(from, topology.Copied{Outcome: topology.OutcomeHigher, Ballot: r.Promised})
	case r.copying != nil:
		a.rpc.reply(from, topology.Copied{Outcome: topology.OutcomeFailed, Ballot: c.Ballot, Text: "a copy is already in progress"})
	default:
		r.copying = &from
		a.emit(Fetch{r.Closing, c.Ballot, c.Pieces})
	}
}

func (a *acceptor) fetched(ev Fetched) {
	r := a.registers[ev.Gen]
	if r == nil || r.copying == nil || r.Promised != ev.Ballot {
		return
	}
	a.backoff.scheduleFinish(ev.Gen)
	resp := topology.Copied{Outcome: topology.OutcomeCopied, Ballot: ev.Ballot}
	if ev.Err != nil {
		resp.Outcome, resp.Text = topology.OutcomeFailed, ev.Err.Error()
	}
	a.endCopy(r, resp)
}

func (a *acceptor) endCopy(r *register, resp topology.Copied) {
	if r.copying != nil {
		a.rpc.reply(*r.copying, resp)
		r.copying = nil
	}
}

// forget drops the register of a closed generation. The learner has deleted its keys.
func (a *acceptor) forget(id topology.GenerationID) {
	if r := a.registers[id]; r != nil {
		delete(a.registers, id)
		a.respondToWaiters()
		a.endCopy(r, topology.Copied{Outcome: topology.OutcomeClosed})
	}
}
