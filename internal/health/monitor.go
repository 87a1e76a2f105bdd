package health

import (
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Monitor is one broker's health state. It reads no clock and does no I/O, and is not safe for
// concurrent use.
type Monitor struct {
	self   topology.Ordinal
	limits limits
	now    time.Time // of the latest Tick
	awake  time.Time // since when Ticks have come without a long pause

	// Measurements.
	probes       probeWindow
	stall        time.Duration // the age of the oldest running disk operation
	peerSync     time.Duration // how long the disks of the fastest pair of neighbors take
	disk         meter
	paused       meter
	starved      meter
	recentPauses time.Duration
	leads        int       // ranges
	tookOverAt   time.Time // when leads last grew
	peers        map[topology.Ordinal]*peer

	// Conclusions.
	withdrawn  bool
	suspects   map[topology.Ordinal]*suspect
	verdictAt  map[topology.ImpairmentCause]time.Time // when a replica last became impaired
	shared     map[topology.ImpairmentCause]sharedStall
	own        stall                                    // this broker's worst
	spared     map[topology.Ordinal]topology.Impairment // see Assessment.Excused
	excusedCPU Share                                    // the highest of any replica
	probation  probation
}

type peer struct {
	incarnation uuid.UUID
	up          bool
	downSince   time.Time
	delay       meter // of the pings to it
	report      Vitals
	reportedAt  time.Time
	exchangedAt time.Time // when either side last sent its vitals
}

// Pair holds the other two replicas of a range that this broker replicates.
type Pair [2]topology.Ordinal

// AppendPair adds the pair of g to pairs, if self is one of its three replicas and the pair is new.
func AppendPair(pairs []Pair, g *topology.Generation, self topology.Ordinal) []Pair {
	i := slices.IndexFunc(g.Replicas, func(r topology.Replica) bool { return r.Ordinal == self })
	if i < 0 || len(g.Replicas) != 3 {
		return pairs
	}
	a := g.Replicas[(i+1)%3].Ordinal
	b := g.Replicas[(i+2)%3].Ordinal
	pair := Pair{min(a, b), max(a, b)}
	if slices.Contains(pairs, pair) {
		return pairs
	}
	return append(pairs, pair)
}

// NewMonitor returns the state of a healthy broker.
func NewMonitor(self topology.Ordinal, failureTimeout time.Duration) *Monitor {
	return &Monitor{
		self:      self,
		limits:    newLimits(failureTimeout),
		peers:     map[topology.Ordinal]*peer{},
		suspects:  map[topology.Ordinal]*suspect{},
		verdictAt: map[topology.ImpairmentCause]time.Time{},
		shared:    map[topology.ImpairmentCause]sharedStall{},
	}
}

// TickInterval returns how often Tick must be called.
func (m *Monitor) TickInterval() time.Duration { return m.limits.tick }

// PeerUp records a live peer. A new incarnation starts without a history.
func (m *Monitor) PeerUp(o topology.Ordinal, incarnation uuid.UUID) {
	if p := m.peers[o]; p == nil || p.incarnation != incarnation {
		m.peers[o] = &peer{incarnation: incarnation}
		delete(m.suspects, o)
	}
	m.peers[o].up = true
}

// PeerDown records that a peer is unreachable.
func (m *Monitor) PeerDown(o topology.Ordinal) {
	if p := m.peers[o]; p != nil && p.up {
		p.up = false
		p.downSince = m.now
	}
}

// Pinged records how long a ping waited, whether or not it got a response.
func (m *Monitor) Pinged(now time.Time, o topology.Ordinal, took time.Duration) {
	if p := m.peers[o]; p != nil && took >= m.limits.late {
		m.limits.count(&p.delay, now.Add(-took), countable(took, m.limits.timeout))
	}
}

// Reported records the vitals of a peer.
func (m *Monitor) Reported(now time.Time, o topology.Ordinal, v Vitals) {
	if p := m.peers[o]; p != nil {
		p.report = v
		p.reportedAt = now
		p.exchangedAt = now
	}
}

// Probed records a disk probe that has ended, and returns the pause before the next one.
func (m *Monitor) Probed(now time.Time, took time.Duration) (pause time.Duration) {
	m.probes.add(probe{ended: now, took: took}, m.limits.window)
	if max(took, m.probes.median) < m.limits.slowSync {
		return m.limits.timeout
	}
	pause = m.limits.timeout / 4
	began := now.Add(-took)
	spansPause := began.Before(m.awake) || now.Sub(m.now) > m.limits.timeout
	hung := took >= m.limits.stall // measureDisk counted that when it began, which may be long ago
	if !spansPause && !hung && took >= max(m.limits.slowSync, outlierRatio*m.peerSync) {
		// A probe stands for the time until the next one.
		m.limits.count(&m.disk, began, countable(took+pause, m.limits.stall))
	}
	return pause
}

// Sample is what a broker observes at a Tick.
type Sample struct {
	Probe time.Duration // the age of the running disk probe
	Work  time.Duration // the age of the oldest other disk read or write
	Lag   time.Duration // how long this Tick has waited for the CPU
	Pairs []Pair
	Leads int // ranges
}

// Tick updates the verdicts. It returns the peers with which vitals must be exchanged now.
func (m *Monitor) Tick(now time.Time, s Sample) (exchange []topology.Ordinal) {
	m.advance(now, s.Lag)
	m.measureDisk(s)
	if s.Leads > m.leads {
		m.tookOverAt = now
	}
	m.leads = s.Leads

	pairs := s.Pairs
	m.trackSharedStalls(pairs)
	m.judge(pairs)
	if len(pairs) == 0 && m.stall >= m.limits.timeout {
		pairs = m.anyPair() // a broker without ranges has clients too
	}
	m.withdrawn = m.shouldWithdraw(pairs)
	m.probation.update(now, m.tookOverAt, m.withdrawn || m.isFoundImpaired(), &m.limits)
	if !m.abnormal() {
		return nil
	}
	for _, pair := range pairs {
		for _, o := range pair {
			if !m.isUp(o) {
				continue
			}
			if now.Sub(m.peers[o].exchangedAt) >= m.limits.exchange {
				m.peers[o].exchangedAt = now
				exchange = append(exchange, o)
			}
		}
	}
	return exchange
}

// advance moves the clock, lets the shares decay, and measures the wait for the CPU.
func (m *Monitor) advance(now time.Time, lag time.Duration) {
	l := &m.limits
	previous := m.now
	m.now = now
	gap := now.Sub(previous)
	if gap > l.timeout {
		m.awake = now
	}
	if previous.IsZero() {
		return
	}

	elapsed := countable(gap, l.timeout)
	m.disk.share = l.decay(m.disk.share, elapsed)
	m.paused.share = l.decay(m.paused.share, elapsed)
	m.starved.share = l.decay(m.starved.share, elapsed)
	for _, p := range m.peers {
		// A flapping peer is not pinged while it is down, so that time does not count in its favor.
		if p.up || now.Sub(p.downSince) > l.memory {
			p.delay.share = l.decay(p.delay.share, elapsed)
		}
	}

	lag = max(lag, gap-l.tick)
	m.trackPauses(lag)
	// A short queue cannot explain a disk on which every probe is slow.
	if lag >= max(l.queued, m.probes.fastest/outlierRatio) {
		l.count(&m.starved, previous, elapsed)
	}
	if lag >= l.late {
		l.count(&m.paused, now.Add(-lag), countable(lag, l.timeout))
	}
}

// measureDisk counts the running disk operations.
func (m *Monitor) measureDisk(s Sample) {
	m.peerSync = 0
	for i, pair := range s.Pairs {
		slower := max(m.vitalsOf(pair[0]).Sync, m.vitalsOf(pair[1]).Sync)
		if i == 0 || slower < m.peerSync {
			m.peerSync = slower
		}
	}

	// An operation that spans a pause of the process is no evidence against the disk.
	m.stall = m.diskWait(s.Probe, s.Work)
	if !m.withdrawn {
		m.stall = min(m.stall, m.now.Sub(m.awake))
	}
	if m.stall >= max(m.limits.hang, outlierRatio*m.peerSync) {
		m.limits.count(&m.disk, m.now.Add(-m.stall), countable(m.stall, m.limits.stall))
	}
}

// anyPair returns the two live peers with the lowest ordinals, if there are so many.
func (m *Monitor) anyPair() []Pair {
	live := slices.Sorted(maps.Keys(m.peers))
	live = slices.DeleteFunc(live, func(o topology.Ordinal) bool { return !m.isUp(o) })
	if len(live) < 2 {
		return nil
	}
	return []Pair{{live[0], live[1]}}
}

// abnormal reports whether this broker needs the vitals of its neighbors, or they need its own.
func (m *Monitor) abnormal() bool {
	slowDisk := m.probes.median >= m.limits.slowSync || m.stall >= m.limits.timeout
	if slowDisk || m.own.share >= stallingShare || len(m.suspects) > 0 || m.isFoundImpaired() {
		return true
	}
	for _, p := range m.peers {
		if p.delay.share >= stallingShare {
			return true
		}
	}
	return false
}

// Vitals returns this broker's measurements for its peers.
func (m *Monitor) Vitals() Vitals {
	v := m.vitalsOf(m.self)
	v.Impaired = slices.Sorted(maps.Keys(m.impairments()))
	v.Excused = m.excused()
	v.Delays = map[topology.Ordinal]time.Duration{}
	for o, p := range m.peers {
		if p.delay.share > 0 {
			v.Delays[o] = m.limits.toScore(p.delay.share)
		}
	}
	return v
}

func (m *Monitor) isUp(o topology.Ordinal) bool {
	if p := m.peers[o]; p != nil {
		return p.up
	}
	return o == m.self
}

// hasReport reports whether the vitals of a broker are current.
func (m *Monitor) hasReport(o topology.Ordinal) bool {
	if p := m.peers[o]; p != nil {
		return m.now.Sub(p.reportedAt) <= m.limits.window
	}
	return o == m.self
}

// vitalsOf returns the current vitals of a broker, or else healthy ones. For this broker, it omits
// Delays, Excused and Impaired.
func (m *Monitor) vitalsOf(o topology.Ordinal) Vitals {
	switch {
	case o == m.self:
		return Vitals{
			Sync: m.probes.median, Stall: m.stall,
			Disk: m.disk.share, Paused: m.limits.toScore(m.paused.share), Starved: m.starved.share,
		}
	case m.hasReport(o):
		return m.peers[o].report
	}
	return Vitals{}
}

// linkShare returns the higher of the shares that two brokers measure for their link.
func (m *Monitor) linkShare(a, b topology.Ordinal) Share {
	return max(m.pingShare(a, b), m.pingShare(b, a))
}

func (m *Monitor) pingShare(from, to topology.Ordinal) Share {
	if p := m.peers[to]; p != nil && from == m.self {
		return p.delay.share
	}
	return m.limits.fromScore(m.vitalsOf(from).Delays[to])
}
