package native

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
)

// Leaders push their samples, and send nothing for a range without offsets. Silence alone therefore
// does not show a holder that a range is missing. At each refresh, a holder asks which ranges are
// served, and treats its samples from the others as unknown.

// coverage is the result of those checks. Monitor.mu guards it.
type coverage struct {
	missing call.Ranges // at the last check
	// outdated adds the ranges of the check before, whose new leaders may not have reported yet.
	outdated call.Ranges

	leaders, earlierLeaders []call.Leader // at the last check, and the one before
}

// checkCoverage updates m.coverage. A broker that holds no group calls nobody.
func (m *Monitor) checkCoverage(ctx context.Context) {
	m.mu.Lock()
	holdsGroups := len(m.heard) > 0
	m.mu.Unlock()

	var missing call.Ranges
	var leaders []call.Leader
	isAlone := false // no other leader has yet to report
	if holdsGroups {
		missing = m.sampledCall.Gather(ctx, call.All, nil, 0).Missing // it names no group, so nothing is read
		leaders = m.cfg.Ring.Leaders()
		isAlone = len(m.cfg.Peers.Live()) == 0
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.coverage = coverage{
		missing:        missing,
		outdated:       slices.Concat(missing, m.coverage.missing),
		leaders:        leaders,
		earlierLeaders: m.coverage.leaders,
	}
	for _, h := range m.heard {
		if len(h.topics) == 0 {
			continue // restored from a snapshot, and not reported since
		}
		if isAlone || m.now().Sub(h.firstReport) >= m.cfg.Refresh {
			h.allReported = true
			h.seenWhole = h.seenWhole || len(missing) == 0
		}
	}
}

// isSteady reports whether the last two checks saw the current leaders. Otherwise brokers may have
// restarted, and the holders may lack groups that nobody has reported to them yet.
func (m *Monitor) isSteady() bool {
	current := m.cfg.Ring.Leaders()
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Equal(current, m.coverage.leaders) && slices.Equal(current, m.coverage.earlierLeaders)
}

// markOutdated marks what the periodic samples of the groups do not cover.
func (m *Monitor) markOutdated(groups []lag.GroupStatus) []lag.GroupStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	hasGaps := len(m.coverage.outdated) > 0
	for i := range groups {
		g := &groups[i]
		h := m.heard[g.Group]
		switch {
		case h == nil || !h.allReported:
			markAllUnknown(g)
		case hasGaps && m.now().Sub(h.at) > missed*m.cfg.Refresh: // such as a Kafka group without a coordinator
			markAllUnknown(g)
		default:
			g.Incomplete = !h.seenWhole
			m.markUnknown(g, m.coverage.outdated, nil)
		}
	}
	return groups
}

// markMissing marks what a Gather of a group's standings did not cover.
func (m *Monitor) markMissing(g *lag.GroupStatus, list []Standing, missing call.Ranges) {
	m.mu.Lock()
	h := m.heard[g.Group]
	if h != nil && len(missing) == 0 {
		h.allReported = true
		h.seenWhole = true
	}
	seenWhole := h != nil && h.seenWhole
	m.mu.Unlock()

	switch {
	case len(missing) == 0:
	case len(list) == 0:
		markAllUnknown(g)
	default:
		g.Incomplete = !seenWhole
		m.markUnknown(g, missing, list)
	}
}

// markUnknown marks the partitions in some ranges, except for those that have a current standing.
func (m *Monitor) markUnknown(g *lag.GroupStatus, ranges call.Ranges, current []Standing) {
	if len(ranges) == 0 {
		return
	}
	isCurrent := make(map[lag.Place]bool, len(current))
	for _, s := range current {
		isCurrent[lag.Place{Topic: s.Topic, Partition: s.Partition}] = true
	}
	for i := range g.Partitions {
		p := &g.Partitions[i]
		if !isCurrent[lag.Place{Topic: p.Topic, Partition: p.Partition}] && m.isIn(ranges, p.Topic, p.Partition) {
			p.Unknown = true
			g.Incomplete = true
		}
	}
}

func markAllUnknown(g *lag.GroupStatus) {
	g.Incomplete = true
	for i := range g.Partitions {
		g.Partitions[i].Unknown = true
	}
}

func (m *Monitor) isIn(ranges call.Ranges, topic string, partition int32) bool {
	t, exists := m.cfg.TokenOf(topic, partition)
	return exists && ranges.Contains(t)
}
