package health

import (
	"slices"
	"time"
)

// syncsPerWrite is how many syncs a write may wait for, as it does behind the truncations of a leader change.
const syncsPerWrite = 64

// diskWait combines the ages of the running probe and of other disk operations. The latter do not count
// while a slow disk or a throttled process explains their age; the probe shows whether the disk responds.
func (m *Monitor) diskWait(probe, work time.Duration) time.Duration {
	perSync := m.probes.median
	if m.paused.share >= stallingShare || m.starved.share >= impairedShare {
		perSync += m.limits.hang
	}
	if work < syncsPerWrite*perSync {
		return probe
	}
	return max(probe, work)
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
