package kafkagroups

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Until its first commit, only a Kafka client knows where it reads a partition. It may start at
// the end, some time after the assignment, and then has nothing to commit. The coordinator therefore
// counts only the records written over startupTime after the last rebalance. A partition that was
// added to a stopped group counts from its beginning, until a member joins.
//
// A group without any commit in a topic has no position there. It may not mean to commit, like a
// console consumer, which looks the same as being stuck on the first record of every partition.
// Without a position, the lag in a partition that has records is unknown.

// startupTime is how long a member may take to start reading: Kafka's default max.poll.interval.ms.
const startupTime = 5 * time.Minute

// seekTimeout bounds the search for the offsets at the time of an assignment.
const seekTimeout = 500 * time.Millisecond

// findPositions sets the Position of each partition of g that has one. The bounds must be set.
func (co *Coordinator) findPositions(ctx context.Context, g *Progress) {
	starts := map[groupmachine.Partition]groupmachine.Start{}
	atAssignment := map[string][]topology.PositionChange{} // by topic
	hasCommitted := map[string]bool{}                      // by topic
	for _, p := range g.Partitions {
		if p.Committed != nil {
			hasCommitted[p.Topic.Name] = true
		}
	}
	started := g.Updated + startupTime.Milliseconds()
	for i := range g.Partitions {
		p := &g.Partitions[i]
		if p.Committed != nil || !hasCommitted[p.Topic.Name] {
			p.Position = p.Committed
			continue
		}
		key := groupmachine.Partition{Topic: p.Topic.Name, Index: p.Partition}
		start, known := g.Starts[key]
		known = known && start.TopicID == p.Topic.ID
		wasGivenUp := p.Owner == "" && g.State == core.GroupStable
		isRead := p.Owner != "" && !p.LogUnknown && time.Now().UnixMilli() > started
		switch {
		case known && start.HasRecords && !wasGivenUp && !isRead: // so a member that keeps restarting hides nothing
		case known && start.Time == started:
		case g.predates(p):
			start = groupmachine.Start{TopicID: p.Topic.ID, Time: p.Topic.AddedAt(p.Partition).UnixMilli()}
		case !isRead:
			continue
		default:
			start = groupmachine.Start{TopicID: p.Topic.ID, Offset: p.Log.Stable, Time: started}
			if _, searched := atAssignment[key.Topic]; !searched {
				atAssignment[key.Topic] = co.offsetsAfter(ctx, g.Name, key.Topic, started)
			}
			if found := atAssignment[key.Topic]; int(p.Partition) < len(found) {
				start.Offset = found[p.Partition].To
			}
		}
		start.HasRecords = start.HasRecords || start.Offset < p.Log.Visible
		if start.HasRecords {
			p.Position = &groupmachine.Offset{Offset: start.Offset, Time: start.Time}
		}
		if known || p.Owner != "" {
			starts[key] = start
		}
	}
	if !maps.Equal(starts, g.Starts) {
		// If the coordinator has moved, its successor finds them again.
		_ = co.logs.ShardOf(g.Name).With(ctx, func(m *groupmachine.Machine) { m.SetStarts(g.Name, starts) })
	}
}

// addLikelyPositions adds the offsets that findPositions will choose, unless it finds a new start.
func (g *Progress) addLikelyPositions(offsets map[topology.LogID][]topology.Offset) {
	for _, p := range g.Partitions {
		offset := g.Starts[groupmachine.Partition{Topic: p.Topic.Name, Index: p.Partition}].Offset
		if p.Committed != nil {
			offset = p.Committed.Offset
		}
		log := p.Topic.Log(p.Partition)
		offsets[log] = append(offsets[log], offset)
	}
}

// predates reports whether p was added after the group had stopped. A group that commits without
// members chooses its own partitions, and may leave p out.
func (g *Progress) predates(p *PartitionProgress) bool {
	added := p.Topic.AddedAt(p.Partition)
	if len(g.Members) > 0 || added.UnixMilli() < g.Updated {
		return false
	}
	hasHadMembers := g.ProtocolType != ""
	committedLater := func(o groupmachine.Offset) bool { return o.Topic == p.Topic.Name && o.Time > added.UnixMilli() }
	return hasHadMembers && !slices.ContainsFunc(g.Offsets, committedLater)
}

// offsetsAfter returns, by partition, the first offsets that were appended after a time in Unix ms.
// It returns nil if a leader cannot tell, and only later records then count.
func (co *Coordinator) offsetsAfter(ctx context.Context, group, topic string, at int64) []topology.PositionChange {
	ctx, cancel := context.WithTimeout(ctx, seekTimeout)
	defer cancel()
	seek := topology.SeekRequest{Topic: topic, To: topology.SeekTime, Time: strconv.FormatInt(at+1, 10)}
	found, _ := co.cfg.Native.PlanSeek(ctx, group, seek, nil)
	return found
}
