package ownership

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Config tunes a Machine. Self, Disk, Run, Start, Size and Rand are required; any other zero field means its default.
type Config struct {
	Self  topology.Ordinal
	Host  string
	Disk  uuid.UUID        // id of the database (O12)
	Run   uuid.UUID        // id of this process start (O15)
	Start uint64           // number of this start of the disk, only grows
	Size  int              // N
	Epoch int64            // of Size (R4)
	Above topology.Version // highest version that the logs hold, which a cluster of one stays above when its ledger is lost

	Version   string // of the program, for BrokerInfo
	ReadyFrom int64

	Zone  string                       // of this broker; empty if it has none (R7)
	Level func() topology.FeatureLevel // returns the active level without blocking; default Level1
	Logs  Logs                         // if nil, this broker neither derives log ends nor uses derived ones (O20)

	Rand           *rand.Rand    // draws back-offs and ids of transactions: nothing that safety hangs on
	ProposeTimeout time.Duration // one round to the replicas; default 1s
	CopyTimeout    time.Duration // making up the ends before a decision (O2); default 10s
	FinishWait     time.Duration // O7: a sealed generation is finished after 1 to 3 times as long; default 300ms
	BackOff        time.Duration // a proposer that failed waits 1 to 6 times as long; default 50ms
	ReturnDelay    time.Duration // O8: how long a natural leader is up before it comes back; default 3s
	Lease          time.Duration // P8; default 1s
	FailureTimeout time.Duration // default 1s
	DigestInterval time.Duration // O13; default 1s

	History   topology.Version // latest generations of each range that are never pruned (O13); default 64
	PagedFrom int              // logs from which a table is sent and stored as pages (O18); default 64
}

// State is what a Machine had persisted before it started: the result of Load.
type State struct {
	Cluster   uuid.UUID
	Decisions []topology.Decision // parents before children
	Registers []RegisterState
	Disks     []DiskInfo
	Zones     []topology.BrokerZone
	Told      Size     // N that was told to the one who proposes genesis, 0: nothing was told (O11)
	Refused   bool     // this disk was superseded and stays refused (O12)
	Obsolete  [][]byte // keys of the format of clusters of one broker that Decisions replaces
}

// RegisterState is what a replica promised and accepted for a generation that it does not know closed.
type RegisterState struct {
	Closing  topology.Generation `json:"closing"`
	Promised topology.Ballot     `json:"promised"`
	Accepted *topology.Decision  `json:"accepted,omitempty"`
}

func (c Config) withDefaults() Config {
	c.History, c.PagedFrom = cmp.Or(c.History, 64), cmp.Or(c.PagedFrom, 64)
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&c.ProposeTimeout, time.Second}, {&c.CopyTimeout, 10 * time.Second}, {&c.FinishWait, 300 * time.Millisecond},
		{&c.BackOff, 50 * time.Millisecond}, {&c.ReturnDelay, 3 * time.Second}, {&c.Lease, time.Second},
		{&c.FailureTimeout, time.Second}, {&c.DigestInterval, time.Second},
	} {
		if *d.field == 0 {
			*d.field = d.value
		}
	}
	if c.Level == nil {
		c.Level = func() topology.FeatureLevel { return topology.Level1 }
	}
	return c
}

// Machine decides about generations for one broker, as a pure state machine (O6). It is not safe for concurrent use.
//
// Invariants: order holds each known decision after those that made what it closes, so the open generations cover the
// ring once any decision is known. A register exists only while no decision for its generation is known.
type Machine struct {
	cfg     Config
	now     time.Time
	started time.Time // of the first Step
	stepped time.Time // of the latest Step
	awake   time.Time // since when steps have come without a pause: before it, this process may have been stopped
	out     []Effect
	later   []func() // what this broker asks itself: run at the end of the Step

	cluster uuid.UUID
	order   []*topology.Decision
	closed  map[topology.GenerationID]*topology.Decision // by what it closes
	made    map[topology.GenerationID]*topology.Decision // by what it makes
	gens    map[topology.GenerationID]topology.Generation
	open    []topology.GenerationID // the generations that no known decision closes, by start
	uncut   map[uuid.UUID]bool      // decisions by which logs may have to be cut yet, by Tx
	polls   map[topology.GenerationID]time.Time

	registers map[topology.GenerationID]*register
	waiters   []*waiter                          // proposals that are not answered yet
	attempts  map[topology.GenerationID]*attempt // a joint one stands under both that it closes
	round     uint64                             // highest that was seen in any ballot
	failures  map[topology.GenerationID]int
	notBefore map[topology.GenerationID]time.Time // no attempt of this broker before

	peers    map[topology.Ordinal]*peer
	disks    map[uuid.UUID]*DiskInfo
	epoch    int64 // highest that was heard, with the size that came with it (R4)
	size     int
	wish     Size      // as discovery of this broker has it
	wished   time.Time // since when it has that N
	told     Size      // what was told to the proposer of genesis (O11); N is 0: nothing was
	refused  bool
	obsolete [][]byte

	zones  map[topology.Ordinal]topology.BrokerZone
	target target

	calls    map[uint64]pendingCall
	lastCall uint64
	pages    pageCache
	early    []earlyPromise
	slow     slowBackoff
	warned   map[string]time.Time // when warn last logged each message

	unwritable    bool // the disk is full or fails writes (O19)
	handOverAgain time.Time
	derivations   map[topology.GenerationID]*derivation // by the first generation that the decision closes

	silent     map[topology.GenerationID]bool
	lost       map[topology.GenerationID]string // led here, and this broker should not go on: why
	stepDown   map[topology.GenerationID]time.Time
	downSince  map[topology.GenerationID]time.Time // leader is down, as this broker sees it
	suspicions map[suspicionKey]*suspicion
	waiting    map[topology.GenerationID]*waiting  // what watchWaits has seen
	deposals   map[token.Token]*deposal            // of ranges that this run led
	splits     map[topology.Ordinal]splitAsk       // brokers that want a range split (O9)
	splitAgain time.Time                           // when this broker asks for a split again
	drainSince map[topology.GenerationID]time.Time // since when a range is led by a broker that leaves
	recovery   *recovery
	leaving    bool
	leaveAsked map[topology.GenerationID]time.Time
	probe      *probe
	nextDigest time.Time
	digestTurn int // advances the rotation of gossip
}

// pendingCall is a Call that is not answered yet.
type pendingCall struct {
	to   topology.Ordinal
	done func(resp any, err error)
}

// NewMachine makes a machine that goes on from what was persisted. The first Step starts it.
func NewMachine(cfg Config, st State) *Machine {
	m := &Machine{
		cfg:         cfg.withDefaults(),
		cluster:     st.Cluster,
		closed:      map[topology.GenerationID]*topology.Decision{},
		made:        map[topology.GenerationID]*topology.Decision{},
		gens:        map[topology.GenerationID]topology.Generation{},
		uncut:       map[uuid.UUID]bool{},
		polls:       map[topology.GenerationID]time.Time{},
		registers:   map[topology.GenerationID]*register{},
		attempts:    map[topology.GenerationID]*attempt{},
		failures:    map[topology.GenerationID]int{},
		notBefore:   map[topology.GenerationID]time.Time{},
		peers:       map[topology.Ordinal]*peer{},
		disks:       map[uuid.UUID]*DiskInfo{},
		zones:       map[topology.Ordinal]topology.BrokerZone{},
		epoch:       cfg.Epoch,
		size:        cfg.Size,
		wish:        Size{cfg.Size, cfg.Epoch},
		told:        st.Told,
		refused:     st.Refused,
		obsolete:    st.Obsolete,
		calls:       map[uint64]pendingCall{},
		silent:      map[topology.GenerationID]bool{},
		lost:        map[topology.GenerationID]string{},
		stepDown:    map[topology.GenerationID]time.Time{},
		downSince:   map[topology.GenerationID]time.Time{},
		suspicions:  map[suspicionKey]*suspicion{},
		waiting:     map[topology.GenerationID]*waiting{},
		deposals:    map[token.Token]*deposal{},
		leaveAsked:  map[topology.GenerationID]time.Time{},
		splits:      map[topology.Ordinal]splitAsk{},
		drainSince:  map[topology.GenerationID]time.Time{},
		warned:      map[string]time.Time{},
		derivations: map[topology.GenerationID]*derivation{},
	}
	for i := range st.Decisions {
		d := st.Decisions[i]
		m.remember(&d)
		m.heardSizeOf(&d)
	}
	for _, r := range st.Registers {
		own := &register{closing: r.Closing, promised: r.Promised, accepted: r.Accepted}
		if own.accepted != nil {
			own.keptParts = acceptedParts(own)
		}
		m.registers[r.Closing.ID()] = own
		m.seeBallot(r.Promised)
	}
	for _, d := range st.Disks {
		m.disks[d.Disk] = &d
	}
	for _, z := range st.Zones {
		m.zones[z.Ordinal] = z
	}
	m.zones[cfg.Self] = topology.BrokerZone{Ordinal: cfg.Self, Zone: cfg.Zone}
	return m
}

// Step applies one event and returns the effects to carry out, in order. It reads no clock, starts no goroutine and does
// no I/O, so the same events give the same effects on every run.
func (m *Machine) Step(now time.Time, ev Event) []Effect {
	m.now, m.out = now, nil
	if now.Sub(m.stepped) > m.cfg.FailureTimeout {
		m.awake = now
	}
	m.stepped = now
	if m.started.IsZero() {
		m.start()
	}
	if m.refused {
		m.emit(Fatal{advise(ErrSuperseded)})
		return m.out
	}
	m.take(ev)
	m.receivePromises()
	m.settle()
	if !m.refused {
		m.act()
		m.settle()
	}
	return m.out
}

func (m *Machine) take(ev Event) {
	switch ev := ev.(type) {
	case Tick:
		m.tick()
	case PeerSeen:
		m.peerSeen(ev.Info)
	case PeerDown:
		m.peerDown(ev.Ordinal)
	case PeerLeaving:
		m.peerLeaving(ev)
	case Refused:
		m.refusedBy(ev)
	case LeaderSilent:
		m.leaderSilent(ev)
	case LostMajority:
		m.lostMajority(ev.Gen)
	case CannotWrite:
		m.giveUp(ev.Gen, "cannot write: "+ev.Why)
	case Slow:
		m.handOverSlow(ev.Gen)
	case Writable:
		m.setWritable(bool(ev))
	case Behind:
		m.behind(ev)
	case Asked:
		m.askedByPeer(ev)
	case Answered:
		if c, ok := m.calls[ev.Call]; ok {
			delete(m.calls, ev.Call)
			c.done(ev.Resp, ev.Err)
		}
	case Sealed:
		m.sealed(ev)
	case Fetched:
		m.fetched(ev)
	case LogsCut:
		m.logsCut(ev)
	case Leave:
		m.leaving = true
	case Size:
		m.resized(ev)
	}
}

// settle carries out what this broker asked itself. Each of those goes the same way as a request of another broker: it is
// persisted before it counts.
func (m *Machine) settle() {
	for len(m.later) > 0 {
		fn := m.later[0]
		m.later = m.later[1:]
		fn()
	}
}

// start is the first Step: replication hears of all this broker is a replica of. All decisions are applied again, since a
// crash may have come between the Persist and the Apply of any that may still have something to cut. A register that has promised is sealed at once.
func (m *Machine) start() {
	m.started, m.wished = m.now, m.now
	m.nextDigest = m.now.Add(m.cfg.DigestInterval)
	if m.n() == 2 {
		m.note(Warn, "a two-broker cluster rejects writes while either broker is down; use three to tolerate a failure")
	}
	if len(m.obsolete) > 0 {
		p := Persist{Puts: []KV{clusterKV(m.cluster)}, Dels: m.obsolete}
		for _, d := range m.order {
			p.Puts = append(p.Puts, m.decisionKVs(d)...)
		}
		m.emit(p)
	}
	m.forgetGenesis()
	for _, d := range m.order {
		if !d.NoEnds && m.concerns(d) {
			m.apply(d)
		}
	}
	for _, id := range m.open {
		m.openUp(id, m.now.Add(m.leaseBound(m.cfg.Lease)))
	}
	for _, id := range m.registerIDs() {
		r := m.registers[id]
		m.scheduleFinish(id)
		if id != topology.Genesis {
			m.seal(r)
		}
	}
}

func (m *Machine) tick() {
	if m.target.outdated {
		m.target = target{}
	}
	watched := m.relevant()
	if !m.now.Before(m.nextDigest) {
		watched = m.open
		m.nextDigest = m.now.Add(m.cfg.DigestInterval)
		m.gossip()
		m.warnOfDerivations()
		m.forgetEnds()
		m.prune()
		if len(m.registers)+len(m.attempts) == 0 {
			m.pages = pageCache{}
		}
	}
	m.payAll()
	m.watchWaits(watched)
}

// emit appends an effect. Persists that follow each other become one, as one sync is enough for both.
func (m *Machine) emit(e Effect) {
	p, ok := e.(Persist)
	if ok && len(m.out) > 0 {
		if last, ok := m.out[len(m.out)-1].(Persist); ok {
			m.out[len(m.out)-1] = last.then(p)
			return
		}
	}
	m.out = append(m.out, e)
}

func (m *Machine) note(level Level, msg string, fields ...Field) {
	m.emit(Note{level, msg, fields})
}

const (
	warnInterval = 30 * time.Second
	// warnAfterFailures is how often a retried step fails in a row before that is logged as a warning.
	warnAfterFailures = 5
)

// warn logs a lasting condition, at most once per warnInterval for each message.
func (m *Machine) warn(msg string, fields ...Field) {
	if last, ok := m.warned[msg]; !ok || m.now.Sub(last) >= warnInterval {
		m.warned[msg] = m.now
		m.note(Warn, msg, fields...)
	}
}

// ask is a request that wants an answer: of another broker, or of this one (call is not 0).
type ask struct {
	id   uint64
	call uint64
	from topology.Ordinal

	missing missingPages // pages that a promise must carry in full
}

func (m *Machine) reply(a ask, resp any) {
	if a.call == 0 {
		m.emit(Reply{a.id, m.packResponse(resp, a.missing)})
		return
	}
	m.later = append(m.later, func() {
		if c, ok := m.calls[a.call]; ok {
			delete(m.calls, a.call)
			c.done(resp, nil)
		}
	})
}

// call sends a request to a broker, which may be this one.
func (m *Machine) call(to topology.Ordinal, req any, timeout time.Duration, done func(resp any, err error)) {
	if to != m.cfg.Self {
		m.send(exchange{to: to, req: req, timeout: timeout, done: done})
		return
	}
	id := m.expect(to, done)
	m.later = append(m.later, func() { m.asked(ask{call: id, from: to}, req) })
}

// expect registers the handler of a call's response and returns the call's id.
func (m *Machine) expect(to topology.Ordinal, done func(resp any, err error)) uint64 {
	m.lastCall++
	m.calls[m.lastCall] = pendingCall{to, done}
	return m.lastCall
}

func (m *Machine) asked(a ask, req any) {
	switch req := req.(type) {
	case topology.Propose:
		m.propose(a, req)
	case topology.Accept:
		m.accept(a, req)
	case topology.Copy:
		m.copy(a, req)
	case topology.Commit:
		m.commit(a, req)
	case topology.FetchDecisions:
		m.reply(a, m.decisionsFor(a.from, req))
	case topology.StepDown:
		m.steppedDown(req)
		m.reply(a, topology.Acknowledged{})
	case topology.SplitStart:
		m.splitAsked(req)
		m.reply(a, topology.Acknowledged{})
	case topology.Recover:
		m.reply(a, m.recoverFrom(req))
	case topology.Digest:
		m.heardDigest(a.from, req)
		m.sawProgress(req.Proposing)
		m.reply(a, m.digest())
	case topology.AskUp:
		m.reply(a, topology.Up{Up: m.seesUp(req.About)})
	}
}

func (m *Machine) seeBallot(b topology.Ballot) { m.round = max(m.round, b.Round) }

// uuid draws an id from the injected source, so that a run can be repeated.
func (m *Machine) uuid() uuid.UUID {
	var id uuid.UUID
	for i := 0; i < len(id); i += 8 {
		v := m.cfg.Rand.Uint64()
		for j := range 8 {
			id[i+j] = byte(v >> (8 * j))
		}
	}
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}

// between draws a duration from [lo, hi).
func (m *Machine) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(m.cfg.Rand.Int64N(int64(hi-lo)))
}
