// Package lagview connects the lag monitor to the broker that it runs in. Source feeds it with the
// offsets of groups and the counts of work queues, and View presents its results to the routes and the console.
package lagview

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/native"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Source supplies the lag monitor with this broker's committed offsets.
type Source struct {
	Self   topology.Ordinal
	Ring   call.Ring
	Logs   Logs
	Native *groupadmin.Admin
	Kafka  *kafkagroups.Coordinator // nil without a Kafka listener
	Queues *queues.Leader
	Topics *topics.Catalogue

	Backlogs *Backlogs
}

// Logs is implemented by logview.Led.
type Logs interface {
	Info(topology.LogID) data.LogInfo
	EstimateBacklog(ctx context.Context, log topology.LogID, from topology.Offset) committed.Backlog
}

// measureTimeout is how long one sample asks other brokers about records that this one lacks.
const measureTimeout = 2 * time.Second

// Sample is Standings for all groups, in all ranges that this broker serves.
func (l Source) Sample(ctx context.Context, yield func(native.Standing)) error {
	return l.Standings(ctx, "", call.Served(ctx, l.Ring, l.Self, call.InternalLogs), yield)
}

// Standings yields committed offsets and backlogs on the partitions in some ranges that this broker
// serves, and those of the Kafka groups coordinated there. An empty group selects all groups. For a
// single group, an error means that some of its standings may have been omitted.
func (l Source) Standings(ctx context.Context, group string, ranges call.Ranges, yield func(native.Standing)) error {
	isGroup := false              // the name is that of a consumer group
	now := time.Now().UnixMilli() // taken first, so that any missed commit is newer
	policies := map[uuid.UUID]data.Policy{}
	measuring, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	report := func(p groupadmin.Progress, isNative bool) {
		if p.Topic.Import.IsRetired() { // nobody is expected to consume it
			return
		}
		// A commit stores the high watermark, which includes markers and open transactions.
		reached := min(p.Reached, p.End)
		s := native.Standing{
			Group: p.Group, Topic: p.Topic.Name, TopicID: p.Topic.ID, Partitions: int32(p.Topic.Partitions), Partition: int32(p.Partition),
			Offset: int64(p.Offset), Committed: p.Committed, Reached: int64(reached), CaughtUp: p.CaughtUp,
			Start: int64(p.Start), End: int64(p.End), Member: p.Member, Owner: p.Owner, At: now,
			Margins: p.Topic.MarginsOf(p.Partition), Ordered: p.Ordered, Assumed: p.Assumed,
		}
		f := p.Failures
		s.Failures = lag.Failures{Retries: int64(p.Retries), DeadLetters: f.DeadLetters, Streak: f.Streak, First: f.First, Last: f.Last}
		s.Failures.Blocked = f.IsBlocked(p.Offset, p.Retries, now)
		s.Failures.RetriedInPlace = s.Failures.Blocked && f.RetriedInPlace
		if next := s.Margins.Skip(p.Offset); p.Offset != lag.Unknown && next < p.End {
			if p.Backlog.Since == 0 {
				p.Backlog = l.Backlogs.of(measuring, l.Logs, &p.Topic, p.Partition, next, topology.OffsetSpan{From: p.Start, To: p.End})
			}
			s.Bytes, s.Since = p.Backlog.Bytes, p.Backlog.Since
		}
		policy, cached := policies[p.Topic.ID]
		if !cached {
			policy, _ = l.Topics.Policy(p.Topic.ID)
			policies[p.Topic.ID] = policy
		}
		if isNative && p.Topic.Config.RetentionMS == nil { // the default age waits for the group (P21)
			policy.RetentionAge = 0
			policy.Grace = data.Grace{}
		}
		s.Retention = retention(&p, &s, policy)
		isGroup = true
		yield(s)
	}
	nativeErr := l.Native.Progress(ctx, group, ranges, func(p groupadmin.Progress) { report(p, true) })
	kafkaErr := l.kafkaProgress(ctx, group, ranges, kafkagroups.WithBacklogs, func(p groupadmin.Progress) { report(p, false) })
	if group != "" && isGroup {
		return cmp.Or(nativeErr, kafkaErr)
	}
	queueErr := l.queueProgress(ctx, group, ranges, func(t *topology.Topic, s native.Standing) {
		if q := s.Queue; q.Backlog > 0 {
			// Jobs finish in any order, so the newest records stand in for the backlog. Measuring from
			// Start would count all finished jobs after one that waits.
			from := max(q.Start, t.MarginsOf(q.Partition).Shift(q.End, -q.Backlog))
			q.Bytes = l.Backlogs.of(measuring, l.Logs, t, q.Partition, from, topology.OffsetSpan{From: q.Start, To: q.End}).Bytes
		}
		yield(s)
	})
	if group == "" { // unavailable Kafka groups and queues are left to the next sample
		return nativeErr
	}
	return cmp.Or(nativeErr, kafkaErr, queueErr)
}

// Names yields the groups that Standings would, without measuring their backlogs. An error means that
// some may have been omitted.
func (l Source) Names(ctx context.Context, ranges call.Ranges, yield func(group string)) error {
	report := func(p groupadmin.Progress) {
		if !p.Topic.Import.IsRetired() {
			yield(p.Group)
		}
	}
	nativeErr := l.Native.Progress(ctx, "", ranges, report)
	kafkaErr := l.kafkaProgress(ctx, "", ranges, kafkagroups.OnlyBounds, report)
	queueErr := l.queueProgress(ctx, "", ranges, func(_ *topology.Topic, s native.Standing) { yield(s.Group) })
	return cmp.Or(nativeErr, kafkaErr, queueErr)
}

// retention describes how the group of p and s stands with the partition's retention.
func retention(p *groupadmin.Progress, s *native.Standing, policy data.Policy) lag.Retention {
	r := lag.Retention{Overrun: p.Overrun}
	if s.Since != 0 {
		r.Used = policy.RetentionUsed(time.Duration(s.At-s.Since)*time.Millisecond, s.Bytes)
	}
	if p.End <= p.Offset && p.Offset < p.Stable {
		r.EmptyTo = int64(p.Stable)
	}
	// A mirror's start can pass a copied offset until the next sync. If the group runs here instead,
	// its next commit reports the overrun.
	mayBeCopy := p.Topic.Import.Closed() && p.Member == ""
	if mayBeCopy && r.Overrun.At == 0 {
		r.Overrun = topology.Overrun{}
	}
	return r
}

// queueProgress yields the counts of queues. It soon gives up on those that are unavailable, so that
// they do not hold up the samples of groups.
func (l Source) queueProgress(ctx context.Context, name string, ranges call.Ranges, yield func(*topology.Topic, native.Standing)) error {
	const limit = 500 * time.Millisecond // for each partition
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := time.AfterFunc(limit, cancel)
	defer patience.Stop()
	return l.Queues.Progress(ctx, name, ranges, func(q *topology.Queue, p topology.QueuePartition, a ledger.Activity) {
		patience.Stop()
		defer patience.Reset(limit)
		if t, ok := l.Topics.Lookup(p.Topic); ok && !t.Import.IsStandby() { // a standby has no workers to judge
			yield(&t, native.Standing{
				Group: q.Name, Topic: t.Name, TopicID: t.ID, Partitions: int32(t.Partitions), Partition: int32(p.Partition), Owner: q.Creator,
				Ordered: q.KeepsKeyOrder() && len(t.Boundaries()) > 0,
				Margins: t.MarginsOf(p.Partition),
				Queue: &lag.QueueSample{
					QueuePartition: p, Group: q.Name, At: time.Now(), Paused: q.Paused, Push: q.Push != "", AckedAt: a.AckedAt, BusyAt: a.BusyAt,
					DroppedAt: a.DroppedAt,
				},
			})
		}
	})
}

// kafkaProgress yields the positions of Kafka groups. After an error, it has omitted groups
// that are unavailable, or partitions whose end is unknown.
//
// A partition whose lag is unknown has the offset lag.Unknown. A group without any position is left out,
// so that consumers that never commit, often under random names, use no capacity of the monitor.
func (l Source) kafkaProgress(ctx context.Context, group string, ranges call.Ranges, scope kafkagroups.Scope, yield func(groupadmin.Progress)) error {
	if l.Kafka == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := time.AfterFunc(time.Second, cancel) // for each batch of groups
	defer patience.Stop()
	var incomplete error
	err := l.Kafka.Progress(ctx, group, ranges, scope, func(g kafkagroups.Progress) {
		patience.Stop()
		defer patience.Reset(time.Second)
		incomplete = cmp.Or(incomplete, g.CheckComplete())
		hasPosition := slices.ContainsFunc(g.Partitions, func(p kafkagroups.PartitionProgress) bool { return p.Position != nil })
		for _, p := range g.Partitions {
			if hasPosition && p.IsLagUnknown() {
				yield(groupadmin.Progress{
					Group: g.Name, Topic: *p.Topic, Partition: p.Partition, Member: p.Owner, Owner: g.Owner,
					Offset: lag.Unknown, Start: p.Log.Start, End: p.Log.Visible,
				})
			}
			if c := p.Position; c != nil && !p.LogUnknown {
				yield(groupadmin.Progress{
					Group: g.Name, Topic: *p.Topic, Partition: p.Partition, Member: p.Owner, Owner: g.Owner,
					Offset: c.Offset, Committed: c.Time, Reached: c.End, Start: p.Log.Start, End: p.Log.Visible, Stable: p.Log.Stable,
					Overrun: topology.OverrunOf(c.Offset, p.Log.Start, 0, c.Overrun), Assumed: p.Committed == nil,
					Backlog: p.Log.Backlogs[c.Offset],
				})
			}
		}
	})
	return cmp.Or(err, incomplete)
}
