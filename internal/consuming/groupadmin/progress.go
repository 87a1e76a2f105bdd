package groupadmin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Progress describes a group's position on a partition that this broker leads.
type Progress struct {
	Group     string
	Topic     topology.Topic
	Partition topology.Partition
	Offset    topology.Offset // the next record for the group
	Committed int64           // time of the commit, Unix ms
	Reached   topology.Offset // End at the time of the commit; 0 if unknown
	CaughtUp  int64           // time of the last commit with zero lag, Unix ms; 0 if unknown
	Start     topology.Offset // log start, sampled together with End
	End       topology.Offset // the visible end: see core.TxnBounds
	Stable    topology.Offset // the stable offset
	Member    string          // owner of the partition, or ""
	Owner     string          // the principal that the group is charged to, or ""
	Retries   int             // records that await redelivery
	Failures  offsets.Failures
	Overrun   topology.Overrun // the latest
	Assumed   bool             // a Kafka group has not committed here, so Offset and Committed describe the assignment
	Ordered   bool             // the partition may wait for others (T9), which those of a Kafka group never do

	Backlog committed.Backlog // from Offset on, if another broker has measured it
}

// progressReloads is how many calls of Progress load all offsets after a leadership change. One is
// not enough, because this broker may not know all topics at first.
const progressReloads = 3

// Progress yields the progress of the group named only, or of all groups if it is empty, in some
// ranges that this broker serves. After an error, it has omitted the partitions that it cannot load.
// Topics without committed offsets cost nothing, except for the full scans after a leadership change.
func (ad *Admin) Progress(ctx context.Context, only string, ranges call.Ranges, yield func(Progress)) error {
	topics, failure := ad.loadTopicsOf(ctx, only, ranges)
	var remote remoteGroups
	if !ad.cfg.Cluster.IsSoleReplica() {
		remote = ad.findRemoteGroups(ctx)
	}
	for id, groups := range remote {
		_, hasGroup := groups[only]
		if !hasGroup && only != "" {
			continue
		}
		if t, exists := ad.cfg.Cluster.Topics.ByID(id); exists {
			topics[id] = ad.cfg.Store.Topic(t)
		}
	}
	for id, tp := range topics {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		failure = cmp.Or(failure, ad.progressOn(ctx, tp, remote[id], only, ranges, yield))
	}
	return failure
}

// loadTopicsOf returns the topics on which this broker may hold offsets of the group named only, or of
// any group if it is empty. After an error, some may be missing.
func (ad *Admin) loadTopicsOf(ctx context.Context, only string, ranges call.Ranges) (topics map[uuid.UUID]*offsets.Topic, failure error) {
	topics = map[uuid.UUID]*offsets.Topic{}
	if indexed, isIndexed := ad.cfg.Store.TopicsOf(ctx, only); isIndexed {
		for id, t := range indexed {
			topics[id] = ad.cfg.Store.Topic(t)
		}
		return topics, nil
	}
	if left := ad.reloads.Load(); left > 0 {
		failure = ad.cfg.Store.LoadWithin(ctx, ranges.Contains)
		loadedAll := failure == nil && slices.Equal(ranges, call.LedBy(ad.cfg.Ring, ad.cfg.Cluster.Self))
		if loadedAll && only == "" { // a burst of single-group queries must not use up the reloads
			ad.reloads.CompareAndSwap(left, left-1)
		}
	}
	for _, tp := range ad.cfg.Store.LoadedTopics() {
		topics[tp.ID] = tp
	}
	return topics, failure
}

// initializationTime is how long the leaders may take to store the first offsets of a new group.
const initializationTime = 2 * time.Second

// progressOn is Progress for one topic. A group that has an offset on any of its partitions is at
// offset 0 on the others, as Group and Groups also assume.
func (ad *Admin) progressOn(ctx context.Context, tp *offsets.Topic, remote map[string]int64, only string, ranges call.Ranges, yield func(Progress)) (failure error) {
	began := map[string]int64{} // each group's oldest commit time, for partitions without an offset
	for group, since := range remote {
		if only == "" || group == only {
			began[group] = since
		}
	}
	hasOffsets := slices.ContainsFunc(tp.Loaded(), func(l *offsets.Log) bool { return only == "" || l.Has(only) })
	if !hasOffsets && len(began) == 0 {
		return nil
	}
	t, exists := ad.cfg.Cluster.Topics.ByID(tp.ID)
	if !exists || t.State == topology.TopicDeleted {
		return nil
	}

	var led []ledPartition
	for p := range topology.Partition(t.Partitions) {
		if !ranges.Contains(t.PartitionToken(p)) {
			continue
		}
		if _, err := ad.cfg.Store.Load(tp, p); err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		part := ledPartition{partitionBounds: ad.ledBounds(ctx, &t, p, false), log: tp.Lookup(p)}
		if part.log != nil {
			part.entries = part.log.Entries(only)
		}
		for group, e := range part.entries {
			if began[group] == 0 || e.Timestamp < began[group] {
				began[group] = e.Timestamp
			}
		}
		led = append(led, part)
	}

	omitsZeroOffsets := ad.cfg.Cluster.IsSoleReplica() && !ad.cfg.Cluster.CanGrow
	initializedBefore := ad.cfg.Now().Add(-initializationTime).UnixMilli()
	for group, oldest := range began {
		owner := ad.cfg.State.Ledger.OwnerOf(group)
		for _, part := range led {
			pos, stored := part.entries[group]
			if !stored && part.End == 0 && omitsZeroOffsets {
				continue // idle groups would otherwise cost a window for each unused partition
			}
			member, subscribed := ad.cfg.Members.Owner(group, t.Name, part.Partition)
			bounds := part.bounds()
			progress := Progress{
				Group: group, Topic: t, Partition: part.Partition, Member: member, Owner: owner, Ordered: len(t.Boundaries()) > 0,
				Offset: pos.Offset, Committed: cmp.Or(pos.Timestamp, oldest), Reached: pos.End, CaughtUp: pos.CaughtUp,
				Start: bounds.Start, End: bounds.Visible, Stable: bounds.Stable,
			}
			// A new group has lost nothing, so its reset policy must have had its say.
			isDecided := stored || omitsZeroOffsets || !subscribed && oldest < initializedBefore
			if isDecided {
				progress.Overrun = topology.OverrunOf(pos.Offset, bounds.Start, 0, pos.Overrun)
			}
			if stored {
				progress.Retries = part.log.PendingRetries(group)
				progress.Failures = part.log.Failures(group)
			}
			yield(progress)
		}
	}
	return failure
}

// ledPartition is a partition that this broker leads, with its committed offsets.
type ledPartition struct {
	partitionBounds
	log     *offsets.Log             // nil if it is empty
	entries map[string]offsets.Entry // by group
}
