package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// suspect is a broker that is, or recently was, far slower than the other replicas of a range.
type suspect struct {
	since    time.Time
	lastSeen time.Time // the latest Tick at which it was that slow
	impaired bool
	finding  topology.Impairment
}

// judge compares the three replicas of each range.
func (m *Monitor) judge(pairs []Pair) {
	for _, pair := range pairs {
		m.examine(m.self, pair)
		m.examine(pair[0], Pair{m.self, pair[1]})
		m.examine(pair[1], Pair{m.self, pair[0]})
	}
	maps.DeleteFunc(m.suspects, func(_ topology.Ordinal, s *suspect) bool {
		healthyFor := m.now.Sub(s.lastSeen)
		if s.impaired {
			return healthyFor >= m.limits.window
		}
		return healthyFor > 0
	})
}

// examine updates the verdict on a broker. For a suspicion, peers without a report count as healthy, so
// that a broker that hears nothing doubts itself. An impairment needs the reports of both.
func (m *Monitor) examine(o topology.Ordinal, others Pair) {
	if m.isOldRelease(others[0]) && m.isOldRelease(others[1]) {
		return // they may be just as slow
	}
	finding, slower := m.compare(o, others)
	if !slower {
		return
	}
	s := m.suspects[o]
	if s == nil {
		s = &suspect{since: m.now}
		m.suspects[o] = s
	}
	s.lastSeen = m.now
	if !m.canCompareWith(others) || !m.isUp(o) {
		return
	}
	if m.now.Sub(s.since) >= m.limits.window {
		s.impaired = true
		s.finding = m.keepCPUCause(o, s.finding, finding)
	}
}

// keepCPUCause returns the current finding, unless it blames the network for the delays that remain
// of a broker's pauses. Both scores fall at the same rate, but not from the same value.
func (m *Monitor) keepCPUCause(o topology.Ordinal, previous, current topology.Impairment) topology.Impairment {
	mayBePaused := !m.hasReport(o) || m.vitalsOf(o).Paused > 0
	if previous.Cause == topology.CauseCPU && current.Cause == topology.CauseNetwork && mayBePaused {
		return previous
	}
	return current
}

func (m *Monitor) canCompareWith(others Pair) bool {
	return m.isUp(others[0]) && m.hasReport(others[0]) && m.isUp(others[1]) && m.hasReport(others[1])
}

// compare reports whether, and why, a broker is far slower than both others.
func (m *Monitor) compare(o topology.Ordinal, others Pair) (_ topology.Impairment, slower bool) {
	a := min(others[0], others[1])
	b := max(others[0], others[1])
	vitals := m.vitalsOf(o)

	delay := min(m.linkDelay(o, a), m.linkDelay(o, b))
	if delay > m.limits.suspectScore && delay > outlierRatio*m.linkDelay(a, b) {
		if vitals.Paused > m.limits.suspectScore {
			detail := fmt.Sprintf("its process keeps pausing for over %v", m.limits.late)
			return topology.Impairment{Cause: topology.CauseCPU, Detail: detail}, true
		}
		detail := fmt.Sprintf("round trips to brokers %d and %d often take over %v", a, b, m.limits.late)
		return topology.Impairment{Cause: topology.CauseNetwork, Detail: detail}, true
	}

	usual := max(m.vitalsOf(a).Sync, m.vitalsOf(b).Sync)
	if vitals.Sync >= m.limits.slowSync && vitals.Sync > outlierRatio*usual {
		detail := fmt.Sprintf("a sync takes %v, against at most %v on brokers %d and %d",
			vitals.Sync.Round(time.Millisecond), usual.Truncate(time.Millisecond)+time.Millisecond, a, b)
		return topology.Impairment{Cause: topology.CauseDiskSlow, Detail: detail}, true
	}
	return topology.Impairment{}, false
}

// overdue reports whether a running disk operation has taken far longer than this disk usually needs.
func (m *Monitor) overdue() bool {
	return m.stall >= max(2*m.limits.slowSync, outlierRatio*m.probes.median)
}

// stalled reports whether the disk hangs, or is so slow that every sync looks like a hang.
func (m *Monitor) stalled() bool {
	unusable := m.overdue() || m.probes.median >= m.limits.stall
	return unusable && m.stall >= m.limits.stall
}

// shouldWithdraw reports whether this broker's disk has stalled while a range can do without it. A
// withdrawn broker hears from no peer, so it returns on the evidence of its own disk.
func (m *Monitor) shouldWithdraw(pairs []Pair) bool {
	if m.withdrawn {
		return m.stall >= m.limits.timeout || m.probes.median >= m.limits.stall
	}
	if !m.stalled() {
		return false
	}
	return slices.ContainsFunc(pairs, func(others Pair) bool {
		a := m.vitalsOf(others[0])
		b := m.vitalsOf(others[1])
		return m.canCompareWith(others) && m.stall > outlierRatio*max(a.Sync, a.Stall, b.Sync, b.Stall)
	})
}

// impairments returns the impaired brokers, or nil if there is none.
func (m *Monitor) impairments() map[topology.Ordinal]topology.Impairment {
	stalled := m.withdrawn || m.stalled()
	if !stalled && len(m.suspects) == 0 {
		return nil
	}
	found := map[topology.Ordinal]topology.Impairment{}
	for o, s := range m.suspects {
		if s.impaired {
			found[o] = s.finding
		}
	}
	if stalled {
		waited := max(m.stall, m.probes.median).Truncate(m.limits.timeout)
		detail := fmt.Sprintf("a write to its disk has waited for %v", waited)
		found[m.self] = topology.Impairment{Cause: topology.CauseDiskStalled, Detail: detail}
	}
	return found
}

// Assessment is what a broker concludes from the vitals. The zero value is a healthy cluster.
type Assessment struct {
	Impaired  map[topology.Ordinal]topology.Impairment // among this broker and its neighbors
	Unfit     bool                                     // this broker must not take a range from a working leader
	Withdrawn bool                                     // it must stay disconnected

	// Sync is the time of a sync on the slowest disk that a quorum may need, rounded down.
	Sync time.Duration

	// Patience extends the failure timeout while this broker is short of CPU time. Its peers then seem
	// silent even if they are not, and an election would only add to the load.
	Patience time.Duration
}

// Equal reports whether two assessments are the same.
func (a Assessment) Equal(b Assessment) bool {
	return maps.Equal(a.Impaired, b.Impaired) && a.Unfit == b.Unfit && a.Withdrawn == b.Withdrawn &&
		a.Sync == b.Sync && a.Patience == b.Patience
}

// patienceFactor turns a broker's pauses into patience. A round trip can meet a pause at the sender, at
// the peer, and at the sender again.
const patienceFactor = 3

// Assess returns the conclusions as of the latest Tick.
func (m *Monitor) Assess() Assessment {
	a := Assessment{Impaired: m.impairments(), Withdrawn: m.withdrawn, Sync: m.probes.median}
	_, impaired := a.Impaired[m.self]
	a.Unfit = impaired || m.suspects[m.self] != nil || m.overdue()
	for o := range m.peers {
		vitals := m.vitalsOf(o)
		if slices.Contains(vitals.Impaired, m.self) {
			a.Unfit = true
		}
		if m.suspects[o] == nil {
			a.Sync = max(a.Sync, vitals.Sync)
		}
	}
	a.Sync = a.Sync.Truncate(m.limits.slowSync / 2)
	a.Patience = patienceFactor * m.paused.Truncate(m.limits.late)
	return a
}
