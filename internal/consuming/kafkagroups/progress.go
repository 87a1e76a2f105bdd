package kafkagroups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Progress is a group's state on the partitions that it has an offset for or is assigned, and on the
// added partitions of the same topics. For a group that was requested by name, it includes all of theirs.
type Progress struct {
	groupmachine.View
	Partitions []PartitionProgress // sorted
}

// PartitionProgress is a group's state on one partition.
type PartitionProgress struct {
	Topic      *topology.Topic
	Partition  topology.Partition
	Committed  *groupmachine.Offset // nil if there is none
	Position   *groupmachine.Offset // Committed, or else where findPositions assumes it; nil if no record is known to wait
	Owner      string               // member id, or ""
	Log        committed.Report
	LogUnknown bool // no leader serves the partition, so Log is zero
}

// IsLagUnknown reports whether a member holds the partition, which has records, without a position in it.
func (p *PartitionProgress) IsLagUnknown() bool {
	isHeld := p.Owner != "" && p.Position == nil
	return isHeld && p.Log.Lag(0, p.Topic.MarginsOf(p.Partition)) > 0
}

func errUnknownBounds(topic string, p topology.Partition) error {
	return fmt.Errorf("%w: no leader serves %s/%d", topology.ErrUnavailable, topic, p)
}

// CheckComplete returns topology.ErrUnavailable if the bounds of a partition are unknown.
func (g Progress) CheckComplete() error {
	for _, p := range g.Partitions {
		if p.LogUnknown {
			return errUnknownBounds(p.Topic.Name, p.Partition)
		}
	}
	return nil
}

// Scope selects what Progress asks the leaders of the partitions for.
type Scope int

const (
	OnlyBounds   Scope = iota
	WithBacklogs       // also PartitionProgress.Log.Backlogs
)

// batchEntries is how many groups, members and offsets Progress copies before it reports them.
const batchEntries = 30_000

// Progress calls yield for the named group, or for all groups if name is empty, if their coordinator
// is in the given ranges. It asks the leaders once for each batch of groups. After an error, the
// groups that are unavailable have been left out.
func (co *Coordinator) Progress(ctx context.Context, name string, ranges call.Ranges, scope Scope, yield func(Progress)) (failed error) {
	if name != "" {
		if !ranges.Contains(co.logs.ShardOf(name).Token()) {
			return nil
		}
		return co.progressOf(ctx, name, scope, yield)
	}
	var batch []groupmachine.View
	entries := 0
	for _, s := range co.logs.Shards() {
		if !ranges.Contains(s.Token()) {
			continue
		}
		for after := ""; ; {
			views, err := query(ctx, s, func(m *groupmachine.Machine, reply groupmachine.Reply[[]groupmachine.View]) {
				m.ViewsAfter(after, reply)
			})
			if failed = cmp.Or(err, failed); len(views) == 0 {
				break
			}
			after = views[len(views)-1].Name
			batch = append(batch, views...)
			for _, v := range views {
				entries += 1 + len(v.Members) + len(v.Offsets)
			}
			if entries >= batchEntries {
				co.report(ctx, batch, false, scope, yield)
				batch, entries = nil, 0
			}
		}
	}
	if ctx.Err() != nil { // a shard that did not respond must not hide the groups of those before it
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
	}
	co.report(ctx, batch, false, scope, yield)
	return failed
}

// progressOf calls yield if the group exists. It fails unless this broker is its coordinator.
func (co *Coordinator) progressOf(ctx context.Context, name string, scope Scope, yield func(Progress)) error {
	views, err := query(ctx, co.logs.ShardOf(name), func(m *groupmachine.Machine, reply groupmachine.Reply[[]groupmachine.View]) {
		m.View(name, reply)
	})
	co.report(ctx, views, true, scope, yield)
	return err
}

// report yields the progress of groups. It looks up each topic and the bounds of its logs once.
func (co *Coordinator) report(ctx context.Context, views []groupmachine.View, wholeTopics bool, scope Scope, yield func(Progress)) {
	var existing []topology.Topic
	byName := map[string]*topology.Topic{}
	lookup := func(name string) *topology.Topic {
		if byName[name] == nil {
			byName[name] = new(topology.Topic)
			if t, ok := co.cfg.Topics.Lookup(name); ok {
				byName[name] = &t
				existing = append(existing, t)
			}
		}
		return byName[name]
	}
	list := make([]Progress, len(views))
	backlogs := map[topology.LogID][]topology.Offset{}
	for i, v := range views {
		list[i] = Progress{v, partitionsOf(v, lookup, wholeTopics)}
		if scope == WithBacklogs {
			list[i].addLikelyPositions(backlogs)
		}
	}
	var reportOf func(*topology.Topic, topology.Partition) (committed.Report, bool)
	if len(existing) > 0 {
		reportOf = co.cfg.Native.Bounds(ctx, existing, backlogs)
	}
	for _, g := range list {
		for i := range g.Partitions {
			p := &g.Partitions[i]
			report, known := reportOf(p.Topic, p.Partition)
			p.Log = report
			p.LogUnknown = !known
		}
		co.findPositions(ctx, &g)
		yield(g)
	}
}

// partitionsOf returns Progress.Partitions, without their bounds and positions.
func partitionsOf(v groupmachine.View, lookup func(string) *topology.Topic, wholeTopics bool) (list []PartitionProgress) {
	topics := map[string]bool{}
	commits := map[groupmachine.Partition]*groupmachine.Offset{}
	for i, o := range v.Offsets {
		if o.Offset >= 0 { // clients commit -1 to clear an offset
			commits[o.Partition] = &v.Offsets[i]
			topics[o.Topic] = true
		}
	}
	owners := map[groupmachine.Partition]string{}
	for _, m := range v.Members {
		for _, p := range groupmachine.Assigned(v.ProtocolType, m.Assignment) {
			if p.Index >= 0 && int(p.Index) < lookup(p.Topic).Partitions {
				owners[p] = m.MemberID
				topics[p.Topic] = true
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t := lookup(name)
		for i := range topology.Partition(t.Partitions) {
			key := groupmachine.Partition{Topic: name, Index: i}
			p := PartitionProgress{Topic: t, Partition: i, Committed: commits[key], Owner: owners[key]}
			_, hasStart := v.Starts[key]
			mayHavePosition := p.Committed != nil || p.Owner != "" || hasStart || !t.AddedAt(i).IsZero()
			if mayHavePosition || wholeTopics {
				list = append(list, p)
			}
		}
	}
	return list
}

func (g Progress) detail() topology.GroupDetail {
	d := topology.GroupDetail{
		Name: g.Name, Epoch: uint64(g.Generation), Members: []topology.GroupMember{}, Partitions: []topology.GroupPartition{},
		Kafka:      &topology.KafkaGroupInfo{State: string(g.State), ProtocolType: g.ProtocolType, Protocol: g.Protocol},
		Incomplete: g.CheckComplete() != nil,
	}
	if g.Type == core.ConsumerGroup {
		d.Kafka.Type = string(g.Type)
	}
	owned := map[string]int{}
	for _, p := range g.Partitions {
		owned[p.Owner]++
		out := topology.GroupPartition{
			Topic: p.Topic.Name, Partition: p.Partition, Token: p.Topic.PartitionToken(p.Partition), Start: p.Log.Start, End: p.Log.Visible, Owner: p.Owner,
			LagUnknown: p.IsLagUnknown(),
		}
		if c := p.Committed; c != nil {
			out.Committed, out.Updated = &c.Offset, new(time.UnixMilli(c.Time).UTC())
		}
		if at := p.Position; at != nil {
			out.End, out.Lag = p.Log.EndFor(at.Offset), p.Log.Lag(at.Offset, p.Topic.MarginsOf(p.Partition))
		}
		d.Partitions = append(d.Partitions, out)
	}
	for _, m := range g.Members {
		topics, _ := groupmachine.Subscription(g.ProtocolType, m.Metadata)
		member := topology.GroupMember{
			ID: m.MemberID, Topics: sortedSet(topics), Registered: m.Joined.UTC(), LastSeen: m.LastSeen.UTC(), Partitions: owned[m.MemberID],
			Protocol: string(core.ClassicGroup), InstanceID: m.InstanceID,
		}
		if c := m.Consumer; c != nil {
			member.Pattern, member.Away = c.Regex, c.Epoch == core.LeaveTemporarily
			if !c.Classic {
				member.Protocol = string(core.ConsumerGroup)
			}
		}
		d.Members = append(d.Members, member)
	}
	slices.SortFunc(d.Members, func(a, b topology.GroupMember) int { return cmp.Compare(a.ID, b.ID) })
	return d
}

// sortedSet returns the distinct names in order. The result is never nil.
func sortedSet(names []string) []string {
	slices.Sort(names)
	return append([]string{}, slices.Compact(names)...)
}
