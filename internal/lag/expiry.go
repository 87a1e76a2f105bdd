package lag

import (
	"maps"
	"slices"
	"time"
)

// MissedRounds is how many rounds in a row may omit an offset before it counts as deleted.
const MissedRounds = 4

func (g *group) noteReport(topic string, partition int32) {
	parts := g.topics[topic]
	if partition >= 0 && int(partition) < len(parts) {
		parts[partition].rounds = 0
	}
}

// endRound forgets the offsets and subscriptions that the source no longer reports.
func (s *State) endRound(now time.Time) {
	s.partial = nil
	for name, g := range s.groups {
		g.seenWhole = true
		for topic, parts := range g.topics {
			isReported := false
			for i, p := range parts {
				p.rounds++
				switch {
				case p.rounds <= MissedRounds:
					isReported = true
				case g.queue: // it leaves only whole topics
				case len(p.commits) > 0 || p.uncommitted:
					p.member = memberKey{}
					p.uncommitted = false
					s.dropCommit(CommitGone{Group: name, Topic: topic, Partition: int32(i)})
					s.dropUnsampledEnds(s.endsOf(topic, i))
				}
			}
			if !isReported {
				s.leaveTopic(g, topic, now)
			}
		}
	}
}

// dropUnsampledEnds forgets the ends of a partition on which no consumer group has a position.
// Without a list of topics, nothing else keeps them current. e may be nil.
func (s *State) dropUnsampledEnds(e *ends) {
	if e == nil || !s.listed.IsZero() || s.cfg.Limits.Strict {
		return
	}
	hasPosition := func(p *partition) bool { return p.queue == nil && len(p.commits) > 0 }
	if !slices.ContainsFunc(e.readers, hasPosition) {
		e.list = nil
	}
}

// expireTopics removes the topics that an active group has not read for ExpireTopic.
func (s *State) expireTopics(g *group, now time.Time) {
	ignoredBefore := now.Add(-s.cfg.ExpireGroup).UnixMilli() // by takeCommit
	maps.DeleteFunc(g.expired, func(_ string, last int64) bool { return last < ignoredBefore })

	limit := now.Add(-s.cfg.ExpireTopic).UnixMilli()
	if g.committed <= limit {
		return
	}
	for topic, parts := range g.topics {
		last := newestCommit(parts)
		if len(g.topics) == 1 || last >= limit {
			continue
		}
		s.leaveTopic(g, topic, now)
		if g.expired == nil {
			g.expired = map[string]int64{}
		}
		g.expired[topic] = last
	}
}

// hasExpired reports whether a commit only repeats one of an expired topic, as polling sources do.
func (g *group) hasExpired(topic string, committed int64) bool {
	last, expired := g.expired[topic]
	return expired && committed <= last
}
