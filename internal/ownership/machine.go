package ownership

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// Machine is one broker's ownership state machine (O6). It is not safe for concurrent use.
type Machine struct {
	*env
	obsolete   [][]byte // legacy keys that the first Step deletes
	nextDigest time.Time

	history      *history.History
	encoder      *encoder
	rpc          *rpc
	size         *clusterSize
	disks        *diskRegistry
	members      *members
	planner      *planner
	detector     *detector
	backoff      *backoff
	recovery     *recovery
	deriver      *deriver
	pruner       *pruner
	learner      *learner
	acceptor     *acceptor
	announcer    *announcer
	gossiper     *gossiper
	proposer     *proposer
	bootstrapper *bootstrapper
	scaler       *scaler
	handover     *handover
	policy       *policy
	monitor      *quorumMonitor
}

type byGeneration[V any] = map[topology.GenerationID]V

// NewMachine returns a machine that resumes from the persisted state. The first Step starts it.
func NewMachine(cfg Config, st State) *Machine {
	e := &env{cfg: cfg.withDefaults(), warned: map[string]time.Time{}}
	h, registers, attempts := history.New(st.Cluster), restoreRegisters(st.Registers), attemptSet{}
	m := &Machine{env: e, obsolete: st.Obsolete, history: h, encoder: &encoder{env: e}}
	m.rpc = &rpc{env: e, encoder: m.encoder, pending: map[uint64]responseHandler{}}
	configured := Size{cfg.Size, cfg.Epoch}
	m.size = &clusterSize{env: e, history: h, registers: registers, latest: configured, discovered: configured, reported: st.Reported}
	m.disks = newDiskRegistry(e, st)
	m.members = &members{env: e, history: h, size: m.size, disks: m.disks, peers: map[topology.Ordinal]*peer{}}
	m.planner = newPlanner(e, h, m.members, st.Zones)
	m.detector = &detector{
		env: e, history: h, members: m.members, planner: m.planner, rpc: m.rpc,
		silentSince: byGeneration[time.Time]{}, downSince: byGeneration[time.Time]{}, suspicions: map[suspicionKey]*suspicion{},
	}
	m.backoff = &backoff{env: e, registers: registers, members: m.members, timers: byGeneration[retryTimers]{}}
	m.recovery = &recovery{env: e, history: h, members: m.members}
	m.deriver = &deriver{env: e, history: h, members: m.members, pending: byGeneration[*derivation]{}}
	m.pruner = &pruner{env: e, history: h, members: m.members, encoder: m.encoder}
	m.learner = &learner{
		env: e, history: h, registers: registers, members: m.members, deriver: m.deriver, encoder: m.encoder,
		onCommit: m.committed, untruncated: map[uuid.UUID]bool{}, pollsFrom: byGeneration[time.Time]{},
	}
	m.acceptor = &acceptor{
		env: e, history: h, members: m.members, deriver: m.deriver, backoff: m.backoff, encoder: m.encoder, rpc: m.rpc,
		registers: registers,
	}
	m.announcer = &announcer{env: e, history: h, members: m.members, rpc: m.rpc, outboxes: map[topology.Ordinal]*outbox{}}
	m.gossiper = &gossiper{
		env: e, history: h, registers: registers, attempts: attempts, members: m.members, planner: m.planner,
		detector: m.detector, learner: m.learner, deriver: m.deriver, recovery: m.recovery, announcer: m.announcer, rpc: m.rpc,
		fetching: map[topology.Ordinal]bool{}, fetchFailures: map[topology.Ordinal]int{},
	}
	m.proposer = &proposer{
		env: e, history: h, members: m.members, planner: m.planner, detector: m.detector, backoff: m.backoff,
		recovery: m.recovery, learner: m.learner, announcer: m.announcer, gossiper: m.gossiper, rpc: m.rpc, attempts: attempts,
	}
	m.bootstrapper = &bootstrapper{
		env: e, history: h, registers: registers, members: m.members, backoff: m.backoff, gossiper: m.gossiper, proposer: m.proposer,
	}
	m.scaler = &scaler{
		env: e, history: h, registers: registers, attempts: attempts, members: m.members, planner: m.planner, detector: m.detector,
		backoff: m.backoff, rpc: m.rpc, splits: map[topology.Ordinal]splitRequest{}, drainSince: byGeneration[time.Time]{},
	}
	m.handover = &handover{
		env: e, history: h, registers: registers, members: m.members, rpc: m.rpc,
		renewing: byGeneration[bool]{}, resigned: byGeneration[string]{}, requestedAt: byGeneration[time.Time]{}, invitedUntil: byGeneration[time.Time]{},
	}
	m.policy = &policy{
		env: e, history: h, registers: registers, members: m.members, planner: m.planner, detector: m.detector,
		backoff: m.backoff, recovery: m.recovery, deriver: m.deriver, proposer: m.proposer, scaler: m.scaler,
		handover: m.handover, tenures: map[token.Token]tenure{},
	}
	m.monitor = &quorumMonitor{env: e, history: h, members: m.members, outages: byGeneration[*outage]{}}
	m.acceptor.onPromise, m.proposer.onSplitFailed = m.proposer.preempt, m.scaler.cancelSplit

	for _, d := range st.Decisions {
		h.Add(&d)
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
	m.learner.migrate(m.obsolete)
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
		m.learner.logsTruncated(ev.Decisions, m.gossiper.fetchFromAll)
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
				m.pruner.merge(m.monitor.forget)
				m.pruner.fold(m.monitor.forget)
			}
		}
		if len(m.acceptor.registers)+len(m.proposer.attempts) == 0 {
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
	}
}
