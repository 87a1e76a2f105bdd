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

	probes    probeWindow
	stall     time.Duration
	paused    time.Duration // a delay score
	withdrawn bool
	peers     map[topology.Ordinal]*peer
	suspects  map[topology.Ordinal]*suspect
}

type peer struct {
	incarnation uuid.UUID
	hasVitals   bool // false for releases up to 0.4.0
	up          bool
	downSince   time.Time
	delay       time.Duration // the delay score of pings to it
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
		self:     self,
		limits:   newLimits(failureTimeout),
		peers:    map[topology.Ordinal]*peer{},
		suspects: map[topology.Ordinal]*suspect{},
	}
}

// TickInterval returns how often Tick must be called.
func (m *Monitor) TickInterval() time.Duration { return m.limits.tick }

// PeerUp records a live peer. A new incarnation starts without a history. hasVitals is whether its
// release exchanges vitals.
func (m *Monitor) PeerUp(o topology.Ordinal, incarnation uuid.UUID, hasVitals bool) {
	if p := m.peers[o]; p == nil || p.incarnation != incarnation {
		m.peers[o] = &peer{incarnation: incarnation, hasVitals: hasVitals}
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
func (m *Monitor) Pinged(o topology.Ordinal, took time.Duration) {
	if p := m.peers[o]; p != nil {
		p.delay = m.limits.addDelay(p.delay, took)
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
	if max(took, m.probes.median) >= m.limits.slowSync {
		return m.limits.timeout / 4
	}
	return m.limits.timeout
}

// syncsPerWrite is how many syncs a write may wait for, as it does behind the truncations of a leader change.
const syncsPerWrite = 64

// diskWait combines the ages of the running probe and write into the argument of Tick. A write does not
// count while a slow disk or a throttled process explains its age; the probe shows whether the disk responds.
func (m *Monitor) diskWait(probe, write time.Duration) time.Duration {
	perSync := m.probes.median
	if m.paused > m.limits.suspectScore {
		perSync += m.limits.maxDelay
	}
	if write < syncsPerWrite*perSync {
		return probe
	}
	return max(probe, write)
}

// Tick updates the verdicts. diskWait is the age of the oldest running disk operation. It returns the
// peers with which vitals must be exchanged now.
func (m *Monitor) Tick(now time.Time, diskWait time.Duration, pairs []Pair) (exchange []topology.Ordinal) {
	m.advance(now)

	// An operation that spans a pause of the process is no evidence against the disk.
	m.stall = diskWait
	if !m.withdrawn {
		m.stall = min(diskWait, now.Sub(m.awake))
	}

	m.judge(pairs)
	if len(pairs) == 0 && m.stall >= m.limits.timeout {
		pairs = m.anyPair() // a broker without ranges has clients too
	}
	m.withdrawn = m.shouldWithdraw(pairs)
	if !m.abnormal() {
		return nil
	}
	for _, pair := range pairs {
		for _, o := range pair {
			if !m.isUp(o) || m.isOldRelease(o) {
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

// advance moves the clock, and updates the delay scores.
func (m *Monitor) advance(now time.Time) {
	gap := now.Sub(m.now)
	if gap > m.limits.timeout {
		m.awake = now
	}
	if !m.now.IsZero() {
		m.paused = m.limits.addDelay(m.limits.decay(m.paused), gap-m.limits.tick)
	}
	m.now = now

	// A flapping peer is not pinged while it is down, so that time does not count in its favor.
	for _, p := range m.peers {
		if p.up || now.Sub(p.downSince) > m.limits.frozenScore {
			p.delay = m.limits.decay(p.delay)
		}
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
	if slowDisk || len(m.suspects) > 0 {
		return true
	}
	for _, p := range m.peers {
		if p.delay > m.limits.suspectScore {
			return true
		}
	}
	return false
}

// Vitals returns this broker's measurements for its peers.
func (m *Monitor) Vitals() Vitals {
	v := m.vitalsOf(m.self)
	v.Impaired = slices.Sorted(maps.Keys(m.impairments()))
	v.Delays = map[topology.Ordinal]time.Duration{}
	for o, p := range m.peers {
		if p.delay > 0 {
			v.Delays[o] = p.delay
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

// isOldRelease reports whether a peer runs a release that sends no vitals.
func (m *Monitor) isOldRelease(o topology.Ordinal) bool {
	p := m.peers[o]
	return p != nil && !p.hasVitals
}

// hasReport reports whether the vitals of a broker are current. An old release counts as healthy, so
// that a stalled broker also withdraws during a rolling upgrade.
func (m *Monitor) hasReport(o topology.Ordinal) bool {
	if p := m.peers[o]; p != nil {
		return !p.hasVitals || m.now.Sub(p.reportedAt) <= m.limits.window
	}
	return o == m.self
}

// vitalsOf returns the current vitals of a broker, or else healthy ones. For this broker, it omits
// Delays and Impaired.
func (m *Monitor) vitalsOf(o topology.Ordinal) Vitals {
	switch {
	case o == m.self:
		return Vitals{Sync: m.probes.median, Stall: m.stall, Paused: m.paused}
	case m.hasReport(o):
		return m.peers[o].report
	}
	return Vitals{}
}

// linkDelay returns the higher of the delay scores that two brokers give each other.
func (m *Monitor) linkDelay(a, b topology.Ordinal) time.Duration {
	return max(m.pingDelay(a, b), m.pingDelay(b, a))
}

func (m *Monitor) pingDelay(from, to topology.Ordinal) time.Duration {
	if p := m.peers[to]; p != nil && from == m.self {
		return p.delay
	}
	return m.vitalsOf(from).Delays[to]
}
