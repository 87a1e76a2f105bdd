package ownership

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// Machine is one broker's ownership state machine (O6). It is not safe for concurrent use.
type Machine struct {
	*triggers

	nextDigest time.Time // when the periodic work of tick is next due
}

// NewMachine returns a machine that resumes from the persisted state. The first Step starts it.
func NewMachine(cfg Config, st State) *Machine {
	m := &Machine{triggers: newTriggers(newProtocol(newKnowledge(cfg, st)))}
	// The protocol reaches the layer above it only through these two callbacks.
	m.learner.onCommit = m.committed
	m.proposer.onSplitFailed = m.scaler.cancelSplit

	for _, d := range st.Decisions {
		m.history.Add(&d)
		m.proposer.observe(d.Ballot)
		m.size.observeDecision(&d)
	}
	for _, r := range st.Registers {
		m.proposer.observe(r.Promised)
	}
	return m
}

// Step applies one event and returns the effects to execute, in order. It reads no clock, starts no
// goroutine and does no I/O, so the same events always produce the same effects.
func (m *Machine) Step(now time.Time, ev Event) []Effect {
	if now.Sub(m.now) > m.cfg.FailureTimeout {
		m.awake = now
	}
	m.now, m.out = now, nil
	if m.started.IsZero() {
		m.start()
	}
	if m.disks.rejected {
		m.emit(Fatal{advise(ErrSuperseded)})
		return m.out
	}
	m.dispatch(ev)
	m.rpc.receivePromises(m.acceptor.isSealing)
	m.rpc.deliverLocal(m.serve)
	if !m.disks.rejected {
		m.proposer.checkDeadlines()
		m.bootstrapper.run()
		m.policy.run()
		m.rpc.deliverLocal(m.serve)
	}
	return m.out
}

// start replays the persisted state to replication.
func (m *Machine) start() {
	m.started, m.size.discoveredAt, m.nextDigest = m.now, m.now, m.now.Add(m.cfg.DigestInterval)
	if m.size.n() == 2 {
		m.log(Warn, "a two-broker cluster rejects writes while either broker is down; use three to tolerate a failure")
	}
	for _, disk := range m.cfg.Former {
		m.persist(m.disks.supersede(topology.Replica{Ordinal: m.cfg.Self, Disk: disk}))
	}
	m.acceptor.dropForeignGenesis()
	m.learner.replay()
	m.acceptor.resealAll()
}

func (m *Machine) dispatch(ev Event) {
	switch ev := ev.(type) {
	case Tick:
		m.tick()
	case PeerSeen:
		m.gossiper.peerSeen(ev.Info)
	case PeerDown:
		if m.members.markDown(ev.Ordinal) {
			m.announcer.clear(ev.Ordinal)
			m.backoff.proposerDown(ev.Ordinal)
		}
	case PeerLeaving:
		m.members.markStopping(ev)
	case Rejected:
		m.disks.rejectedByPeer(ev)
	case LeaderSilent:
		m.detector.setSilent(ev)
	case LostMajority:
		m.handover.lostMajority(ev.Gen)
	case CannotWrite:
		m.handover.resign(ev.Gen, "cannot write: "+ev.Why)
	case LongCatchUp:
		m.handover.renew(ev.Gen)
	case Health:
		m.health = ev
	case Persisted:
		m.lastWrite = ev.Took
		m.lastWriteAt = m.now
	case Writable:
		m.gossiper.setWritable(bool(ev))
	case FaultsChanged:
		m.gossiper.setFaulty(ev.Followers)
	case Behind:
		m.announcer.peerBehind(ev)
	case Request:
		m.rpc.receiveRequest(ev, m.serve)
	case Response:
		m.rpc.complete(ev.Call, ev.Resp, ev.Err)
	case Sealed:
		m.acceptor.sealed(ev, m.proposer.attempts[ev.Gen] != nil)
	case Fetched:
		m.acceptor.fetched(ev)
	case LogsTruncated:
		m.learner.logsTruncated(ev.Decisions)
	case Leave:
		m.members.stopping = true
	case Size:
		if m.size.discover(ev) {
			m.bootstrapper.probe = nil
		}
	}
}

// serve handles a request from a peer or from this broker.
func (m *Machine) serve(from caller, req any) {
	switch req := req.(type) {
	case topology.Propose:
		m.proposer.observe(req.Ballot)
		m.size.observe(req.Size, req.Epoch)
		m.members.sawProposal(req)
		m.acceptor.propose(from, req)
	case topology.Accept:
		m.proposer.observe(req.Decision.Ballot)
		m.acceptor.accept(from, req)
	case topology.Copy:
		m.proposer.observe(req.Ballot)
		m.acceptor.copyTails(from, req)
	case topology.Commit:
		resp := m.learner.commit(from.broker, req.Decision)
		m.rpc.reply(from, resp)
		if resp.Outcome == topology.OutcomeUnknown && len(req.Decision.Closes) > 1 {
			m.gossiper.fetch(from.broker) // the ancestors of a join may lie in other ranges
		}
	case topology.FetchDecisions:
		m.rpc.reply(from, m.gossiper.serveFetch(from.broker, req))
	case topology.StepDown:
		m.handover.invited(req)
		m.rpc.reply(from, topology.Acknowledged{})
	case topology.SplitStart:
		m.scaler.splitRequested(req)
		m.rpc.reply(from, topology.Acknowledged{})
	case topology.Recover:
		m.rpc.reply(from, m.recovery.start(req))
	case topology.Digest:
		m.gossiper.receive(from.broker, req)
		m.backoff.sawProgress(req.Proposing)
		m.rpc.reply(from, m.gossiper.digest())
	case topology.AskUp:
		m.rpc.reply(from, topology.Up{Up: m.detector.seesUp(req.About)})
	}
}

func (m *Machine) tick() {
	m.planner.refresh()
	watched := m.policy.relevant()
	if !m.now.Before(m.nextDigest) {
		watched, m.nextDigest = m.history.Open(), m.now.Add(m.cfg.DigestInterval)
		m.gossiper.gossip()
		m.deriver.warnIfStuck()
		if m.learner.allTruncated() {
			m.pruner.dropEnds()
			if len(m.proposer.attempts) == 0 {
				m.pruner.merge()
				m.pruner.fold()
			}
		}
		if len(m.registers)+len(m.proposer.attempts) == 0 {
			m.encoder.cache = pages.Cache{}
		}
	}
	m.announcer.retry()
	m.monitor.check(m.bootstrapper.waitingFor(), watched)
}

// committed updates every part after the learner has committed d.
func (m *Machine) committed(d *topology.Decision) {
	m.planner.historyChanged()
	m.proposer.observe(d.Ballot)
	m.policy.recordTenures(d)
	m.scaler.restartTurns(d)
	for i := range d.Next {
		m.backoff.opened(&d.Next[i])
	}
	for _, id := range d.Closes {
		m.acceptor.forget(id)
		m.proposer.forget(id)
		m.deriver.forget(id)
		m.backoff.forget(id)
		m.detector.forget(id)
		m.scaler.forget(id)
		m.handover.forget(id)
		m.monitor.forget(id)
	}
}
