package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// stall is a broker's highest Share, and its cause.
type stall struct {
	share Share
	cause topology.ImpairmentCause
}

func (s stall) has(cause topology.ImpairmentCause) bool {
	return s.cause == cause && s.share >= stallingShare
}

// stallOf returns the stall of one replica of a range. A link counts against it only as far as its
// other link is as bad.
func (m *Monitor) stallOf(o topology.Ordinal, others Pair) stall {
	vitals := m.vitalsOf(o)
	disk := vitals.Disk
	network := min(m.linkShare(o, others[0]), m.linkShare(o, others[1]))
	paused := m.limits.fromScore(vitals.Paused)
	worst := max(disk, network, paused)

	// A broker that waits for the CPU also seems to wait for its disk and its peers. Its reports may be
	// late for the same reason, so an outdated one counts too.
	starved := vitals.Starved
	if p := m.peers[o]; p != nil {
		starved = m.limits.decay(p.report.Starved, m.now.Sub(p.reportedAt))
	}
	switch {
	case max(paused, starved) >= worst*2/3:
		return stall{worst, topology.CauseCPU}
	case network >= disk:
		return stall{worst, topology.CauseNetwork}
	}
	return stall{worst, topology.CauseDiskSlow}
}

// suspect is a broker that stalls far more than the other replicas of a range.
type suspect struct {
	since    time.Time
	lastSeen time.Time // the latest Tick at which it did
	impaired bool
	finding  topology.Impairment
}

// judge compares the three replicas of each range.
func (m *Monitor) judge(pairs []Pair) {
	m.own = m.stallOf(m.self, Pair{m.self, m.self}) // without any link
	m.excusedCPU = 0
	m.spared = nil
	for _, pair := range pairs {
		m.examine(m.self, pair)
		m.examine(pair[0], Pair{m.self, pair[1]})
		m.examine(pair[1], Pair{m.self, pair[0]})
	}
	maps.DeleteFunc(m.suspects, func(_ topology.Ordinal, s *suspect) bool { return s.lastSeen.Before(m.now) })
}

// examine updates the verdict on a broker. For a suspicion, peers without a report count as healthy, so
// that a broker that hears nothing doubts itself. An impairment needs the reports of both.
func (m *Monitor) examine(o topology.Ordinal, others Pair) {
	found := m.stallOf(o, others)
	if o == m.self && found.share > m.own.share {
		m.own = found
	}
	if !m.isStalling(o, others, found) {
		return
	}
	excused := m.isExcused(o, found.cause)
	if excused && found.cause == topology.CauseCPU {
		m.excusedCPU = max(m.excusedCPU, found.share)
	}
	severe := m.severity(o, others, found) >= impairedShare && m.isUp(o)
	if severe && excused {
		m.spare(o, others, found.cause, "moving its ranges would not help")
	}
	if !m.isOutlier(o, others, found) && !m.diskStillStalls(o, others) {
		return
	}

	s := m.suspects[o]
	if s == nil {
		s = &suspect{since: m.now}
		m.suspects[o] = s
	}
	s.lastSeen = m.now
	lasting := severe && m.now.Sub(s.since) >= m.limits.window
	if !lasting || excused {
		return
	}
	if !m.canCompareWith(others) {
		m.spare(o, others, found.cause, "it keeps its ranges, because another replica is down or has not reported")
		return
	}
	if s.finding.Cause != found.cause {
		m.verdictAt[found.cause] = m.now
	}
	s.impaired = true
	s.finding = topology.Impairment{Cause: found.cause, Detail: m.describe(o, others, found.cause)}
}

// spare records a stall that moves no range, so that operators still see it.
func (m *Monitor) spare(o topology.Ordinal, others Pair, cause topology.ImpairmentCause, why string) {
	if m.spared == nil {
		m.spared = map[topology.Ordinal]topology.Impairment{}
	}
	m.spared[o] = topology.Impairment{Cause: cause, Detail: m.describe(o, others, cause) + "; " + why}
}

// isStalling reports whether a broker's share is high enough for a suspicion. Once it is impaired, a
// lucky spell on its better link does not clear it while the other link still stalls.
func (m *Monitor) isStalling(o topology.Ordinal, others Pair, found stall) bool {
	if s := m.suspects[o]; s != nil && s.impaired {
		return found.share >= stallingShare/2 && m.severity(o, others, found) >= stallingShare
	}
	return found.share >= stallingShare
}

// severity returns the share that decides whether a suspect is impaired. Its better link has shown that
// a network fault is its own, but can understate the fault: packet loss spares a link by chance, and a
// link that is down is not pinged.
func (m *Monitor) severity(o topology.Ordinal, others Pair, found stall) Share {
	if found.cause != topology.CauseNetwork {
		return found.share
	}
	return max(m.linkShare(o, others[0]), m.linkShare(o, others[1]))
}

// isOutlier reports whether a broker stalls far more than both others do for the same cause, or for
// lack of CPU time, which can look like any cause.
func (m *Monitor) isOutlier(o topology.Ordinal, others Pair, found stall) bool {
	ratio := Share(outlierRatio)
	if s := m.suspects[o]; s != nil && s.impaired {
		ratio /= 2 // so that the verdict does not flap
	}
	for i, other := range others {
		theirs := m.stallOf(other, Pair{o, others[1-i]})
		related := theirs.cause == found.cause || theirs.cause == topology.CauseCPU
		if related && found.share <= ratio*theirs.share {
			return false
		}
	}
	return true
}

// diskStillStalls reports whether a broker that was impaired by its disk still waits for it far more
// than both others do. A later shortage of CPU time hides that cause, but does not cure it.
func (m *Monitor) diskStillStalls(o topology.Ordinal, others Pair) bool {
	s := m.suspects[o]
	if s == nil || s.finding.Cause != topology.CauseDiskSlow {
		return false
	}
	own := m.vitalsOf(o).Disk
	usual := max(m.vitalsOf(others[0]).Disk, m.vitalsOf(others[1]).Disk)
	return own >= stallingShare && own > outlierRatio*usual
}

func (m *Monitor) isExcused(o topology.Ordinal, cause topology.ImpairmentCause) bool {
	if o == m.self {
		return slices.Contains(m.excused(), cause)
	}
	p := m.peers[o]
	return p != nil && m.now.Sub(p.reportedAt) < m.limits.calm && slices.Contains(p.report.Excused, cause)
}

func (m *Monitor) canCompareWith(others Pair) bool {
	return m.isUp(others[0]) && m.hasReport(others[0]) && m.isUp(others[1]) && m.hasReport(others[1])
}

// describe returns the measurement behind a verdict, for operators.
func (m *Monitor) describe(o topology.Ordinal, others Pair, cause topology.ImpairmentCause) string {
	a := min(others[0], others[1])
	b := max(others[0], others[1])
	sync := m.vitalsOf(o).Sync
	switch {
	case cause == topology.CauseCPU:
		return "its process keeps waiting for CPU time"
	case cause == topology.CauseNetwork:
		return fmt.Sprintf("round trips to brokers %d and %d often take over %v", a, b, m.limits.late)
	case sync < m.limits.slowSync:
		return "its disk has recently stalled for over a quarter of the time"
	}
	usual := max(m.vitalsOf(a).Sync, m.vitalsOf(b).Sync)
	return fmt.Sprintf("a sync takes %v, against at most %v on brokers %d and %d",
		sync.Round(time.Millisecond), usual.Truncate(time.Millisecond)+time.Millisecond, a, b)
}

// isFoundImpaired reports whether this broker or a neighbor has that verdict on it.
func (m *Monitor) isFoundImpaired() bool {
	for o := range m.peers {
		if slices.Contains(m.vitalsOf(o).Impaired, m.self) {
			return true
		}
	}
	s := m.suspects[m.self]
	return s != nil && s.impaired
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
		detail := fmt.Sprintf("a read or write of its disk has waited for %v", waited)
		found[m.self] = topology.Impairment{Cause: topology.CauseDiskStalled, Detail: detail}
	}
	return found
}

// Assessment is what a broker concludes from the vitals. The zero value is a healthy cluster.
type Assessment struct {
	Impaired  map[topology.Ordinal]topology.Impairment // among this broker and its neighbors
	Unfit     bool                                     // this broker must not take a range from a working leader
	Withdrawn bool                                     // it must stay disconnected

	// Excused holds the brokers that stall as much as impaired ones, but keep their ranges: a move would
	// not help, or there is no report to compare with. None of them is in Impaired.
	Excused map[topology.Ordinal]topology.Impairment

	// Probation is how long this broker must stay healthy after a relapse before it is fit again.
	Probation time.Duration

	// Sync is the time of a sync on the slowest disk that a quorum may need, rounded down.
	Sync time.Duration

	// Patience extends the failure timeout while CPU time is short. Peers then seem
	// silent even if they are not, and an election would only add to the load.
	Patience time.Duration
}

// Equal reports whether two assessments are the same.
func (a Assessment) Equal(b Assessment) bool {
	return maps.Equal(a.Impaired, b.Impaired) && maps.Equal(a.Excused, b.Excused) &&
		a.Unfit == b.Unfit && a.Withdrawn == b.Withdrawn && a.Probation == b.Probation && a.Sync == b.Sync && a.Patience == b.Patience
}

// Assess returns the conclusions as of the latest Tick.
func (m *Monitor) Assess() Assessment {
	a := Assessment{Impaired: m.impairments(), Withdrawn: m.withdrawn, Sync: m.probes.median}
	a.Excused = maps.Clone(m.spared)
	for o := range a.Impaired {
		delete(a.Excused, o)
	}
	_, impaired := a.Impaired[m.self]
	a.Unfit = impaired || m.probation.active || m.suspects[m.self] != nil || m.overdue()
	if m.probation.active {
		a.Probation = m.probation.length
	}
	for o := range m.peers {
		if m.suspects[o] == nil {
			a.Sync = max(a.Sync, m.vitalsOf(o).Sync)
		}
	}
	a.Sync = a.Sync.Truncate(m.limits.slowSync / 2)
	a.Patience = m.patience()
	return a
}
