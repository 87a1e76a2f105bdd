package lag

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Until a Kafka member commits on a partition, only that member knows where it reads. It may be stuck on
// the first record, may have started at the end, or may never commit. Its lag there is unknown.
//
// The evaluation leaves such a partition OK, as Burrow does. So it raises no alert, and does not hold back
// the alerts of the group's other partitions, as PartitionStatus.Unknown would. Skein's own views call
// WithUnknownLag before they show a status.

const causeUncommitted = "lag unknown: the member has never committed here"

// WithUnknownLag gives the status Unknown to the partitions whose lag is unknown, and to the group unless
// it has a problem elsewhere. The totals cover the other partitions. The result is not for other brokers.
func (g GroupStatus) WithUnknownLag() GroupStatus {
	if !slices.ContainsFunc(g.Partitions, isUncommitted) {
		return g
	}
	g.Partitions = slices.Clone(g.Partitions)
	for i, p := range g.Partitions {
		if isUncommitted(p) {
			g.Partitions[i].Status = Unknown
			g.Partitions[i].Cause = causeUncommitted
		}
	}
	if g.Status <= OK {
		g.Status = Unknown
		g.Cause = "lag unknown: a member holds a partition with records, and has never committed there"
	}
	return g
}

// HasUnknownLag reports whether WithUnknownLag has found a partition, so that the totals are lower bounds.
func (g GroupStatus) HasUnknownLag() bool {
	return slices.ContainsFunc(g.Partitions, func(p PartitionStatus) bool { return p.Status == Unknown })
}

// HasLeftNoTrace reports whether g is a Kafka group whose members have gone without any commit. Nobody
// knows what they have read, so its lag is unknown.
func HasLeftNoTrace(g topology.GroupSummary) bool {
	return g.Kafka != nil && g.Members == 0 && len(g.Topics) == 0
}

func isUncommitted(p PartitionStatus) bool {
	isHeld := p.Member != "" || p.ClientID != ""
	hasPosition := len(p.Window) > 0 || p.Lag > 0 || p.Queue != nil
	return isHeld && !hasPosition && p.LogStart < p.LogEnd && p.Status <= OK
}

// noteUncommitted adds a partition with Owner.LagUnknown to a group, which may be new.
func (s *State) noteUncommitted(name string, of Owner) {
	if !of.LagUnknown || !s.allowed(name) || s.endsOf(of.Topic, int(of.Partition)) == nil {
		return
	}
	g := s.groupOf(name)
	p := s.partitionsOf(g, of.Topic, s.topics[of.Topic])[of.Partition]
	p.uncommitted = true
	p.listed = true
	p.rounds = 0
	if len(p.commits) > 0 { // an assumed position has ended, or the commit was deleted
		s.dropCommit(CommitGone{Group: name, Topic: of.Topic, Partition: of.Partition})
	}
	s.evict(name)
}
