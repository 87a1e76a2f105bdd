package health

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// sharedStall records that this broker and a neighbor have stalled for the same cause at once. The
// cluster may be overloaded, or the load may have followed a range from one to the other.
type sharedStall struct {
	since    time.Time // when both first stalled
	bothAt   time.Time // when both last did
	eitherAt time.Time // when any replica last did
	isLoad   bool
}

// trackSharedStalls updates m.shared.
func (m *Monitor) trackSharedStalls(pairs []Pair) {
	for _, pair := range pairs {
		own := m.stallOf(m.self, pair)
		first := m.stallOf(pair[0], Pair{m.self, pair[1]})
		second := m.stallOf(pair[1], Pair{m.self, pair[0]})
		for _, cause := range topology.ImpairmentCauses {
			neighborStalls := first.has(cause) || second.has(cause)
			shared, known := m.shared[cause]
			if !known {
				shared.since = m.now
			}
			if own.has(cause) && neighborStalls {
				shared.bothAt = m.now
				shared.isLoad = shared.isLoad || m.looksLikeLoad(shared, cause)
			} else if !known {
				continue
			}
			if own.has(cause) || neighborStalls {
				shared.eitherAt = m.now
			}
			m.shared[cause] = shared
		}
	}
	for cause, shared := range m.shared {
		loadEnded := m.now.Sub(shared.eitherAt) >= m.limits.calm
		if loadEnded || m.now.Sub(shared.bothAt) >= m.limits.retry {
			delete(m.shared, cause)
		}
	}
}

// looksLikeLoad tells load from two unrelated faults, which can overlap because a share outlasts its
// fault. Such an overlap is shorter than limits.loading. A shortage of CPU time always counts as load,
// because a move would add to it.
func (m *Monitor) looksLikeLoad(shared sharedStall, cause topology.ImpairmentCause) bool {
	persists := shared.bothAt.Sub(shared.since) >= m.limits.loading
	followsMove := m.now.Sub(m.verdictAt[cause]) < m.limits.loading
	return persists || followsMove || cause == topology.CauseCPU
}

// excused returns the causes for which moving this broker's ranges would not help.
func (m *Monitor) excused() (causes []topology.ImpairmentCause) {
	for _, cause := range topology.ImpairmentCauses {
		loading := cause == topology.CauseCPU && m.now.Sub(m.tookOverAt) < m.limits.loading
		if m.shared[cause].isLoad || loading {
			causes = append(causes, cause)
		}
	}
	return causes
}

// probation keeps a broker that relapses from taking its ranges back, for twice as long each time.
type probation struct {
	length time.Duration
	until  time.Time
	active bool // as of the latest update
}

// update counts a relapse only if the broker has taken a range since it was last unfit. A verdict can
// also lapse because reports are late or out of order.
func (p *probation) update(now, tookOverAt time.Time, impaired bool, l *limits) {
	if impaired && !p.active {
		switch {
		case now.Sub(p.until) >= l.calm:
			p.length = 0
		case tookOverAt.After(p.until):
			p.length = min(max(2*p.length, l.calm/2), l.retry)
		}
	}
	if impaired {
		p.until = now.Add(p.length)
	}
	p.active = !now.After(p.until)
}

// patienceFactor turns a broker's pauses into patience. A round trip can meet a pause at the sender, at
// the peer, and at the sender again.
const patienceFactor = 3

// trackPauses updates m.recentPauses, which rises and falls much faster than a Share: patience must be
// there before the next pause, and must not delay failovers for long.
func (m *Monitor) trackPauses(lag time.Duration) {
	l := &m.limits
	ticksPerTimeout := l.timeout / l.tick
	m.recentPauses = max(0, m.recentPauses-l.late/ticksPerTimeout)
	if lag >= l.late {
		m.recentPauses = min(m.recentPauses+min(lag, 3*l.late), l.maxPauses)
	}
}

// patience returns the extension of the failure timeout. It covers this broker's own pauses, and those
// of any replica whose shortage of CPU time an election would not relieve.
func (m *Monitor) patience() time.Duration {
	excusedPauses := time.Duration(m.excusedCPU / maxShare * Share(m.limits.maxPauses))
	return patienceFactor * max(m.recentPauses, excusedPauses).Truncate(m.limits.late)
}
