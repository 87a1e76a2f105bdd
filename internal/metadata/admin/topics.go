package admin

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

// ListTopics implements core.Metadata. If the list may be incomplete, it comes with an error.
func (a *Admin) ListTopics(ctx context.Context, _ core.Caller) ([]core.TopicInfo, error) {
	err := a.cfg.Topics.CatchUp(ctx)
	list := a.cfg.Topics.List()
	infos := make([]core.TopicInfo, len(list))
	for i, t := range list {
		infos[i] = a.topicInfo(t)
	}
	return infos, err
}

// DescribeTopic implements core.Metadata.
func (a *Admin) DescribeTopic(ctx context.Context, _ core.Caller, name string) (core.TopicInfo, error) {
	if err := topology.CheckTopicName(name, true); err != nil {
		return core.TopicInfo{}, err
	}
	t, err := a.cfg.Topics.Find(ctx, name)
	if err != nil {
		return core.TopicInfo{}, err
	}
	return a.describe(ctx, t), nil
}

// EnsureTopic implements core.Metadata.
func (a *Admin) EnsureTopic(ctx context.Context, c core.Caller, name string) (core.TopicInfo, error) {
	t, err := a.cfg.Topics.Ensure(core.WithCaller(ctx, c), name)
	if err != nil {
		return core.TopicInfo{}, err
	}
	return a.describe(ctx, t), nil
}

// CreateTopic implements core.TopicAdmin.
func (a *Admin) CreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	if err := a.checkCompaction(ctx, c, name, cfg); err != nil {
		return core.TopicInfo{}, false, err
	}
	t, created, err := a.cfg.Topics.Create(core.WithCaller(ctx, c), name, partitions, cfg)
	return a.topicInfo(t), created, err
}

// UpdateTopic implements core.TopicAdmin.
func (a *Admin) UpdateTopic(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	if patch.IsDeclaration {
		return a.declare(ctx, c, name, patch, a.UpdateTopic)
	}
	if err := a.checkPatch(ctx, c, name, patch); err != nil {
		return core.TopicInfo{}, err
	}
	t, err := a.cfg.Topics.Update(ctx, name, patch)
	return a.topicInfo(t), err
}

// ValidateCreateTopic implements core.TopicAdmin.
func (a *Admin) ValidateCreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	if err := a.checkCompaction(ctx, c, name, cfg); err != nil {
		return core.TopicInfo{}, false, err
	}
	t, isNew, err := a.cfg.Topics.ValidateCreate(core.WithCaller(ctx, c), name, partitions, cfg)
	return a.topicInfo(t), isNew, err
}

// ValidateUpdateTopic implements core.TopicAdmin.
func (a *Admin) ValidateUpdateTopic(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	if patch.IsDeclaration {
		return a.declare(ctx, c, name, patch, a.ValidateUpdateTopic)
	}
	if err := a.checkPatch(ctx, c, name, patch); err != nil {
		return core.TopicInfo{}, err
	}
	t, err := a.cfg.Topics.ValidateUpdate(ctx, name, patch)
	if err != nil {
		return core.TopicInfo{}, err
	}
	info := a.topicInfo(t)
	info.Expired, err = a.countExpired(ctx, info)
	if err != nil {
		a.log.Debug().Err(err).Str("topic", name).Msg("could not count the records that a change would delete")
		return info, nil
	}
	info.RecordsToDelete = new(int64)
	for _, p := range info.Expired {
		*info.RecordsToDelete += p.Records
	}
	return info, nil
}

// checkPatch has the checks of an update that need more than the catalog.
func (a *Admin) checkPatch(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) error {
	if err := topology.CheckTopicName(name, false); err != nil {
		return err
	}
	if err := a.checkCompaction(ctx, c, name, patch.Apply(topology.TopicConfig{})); err != nil {
		return err
	}
	if err := a.checkMovedKeys(ctx, name, patch); err != nil {
		return err
	}
	return a.checkGrowth(ctx, c, name, patch)
}

// checkGrowth rejects added partitions that would stop the topic's readers, because they cannot be removed.
func (a *Admin) checkGrowth(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) error {
	if patch.Partitions == 0 {
		return nil
	}
	t, err := a.cfg.Topics.Current(ctx, name)
	if err != nil {
		return err
	}
	grows := patch.Partitions > t.Partitions && topology.CheckPartitions(patch.Partitions) == nil
	if !grows || t.Import.Closed() {
		return nil // the catalog decides
	}
	if limit := a.cfg.StreamPartitions; t.Partitions <= limit && patch.Partitions > limit {
		return fmt.Errorf("%w: topic %q can grow to at most %d partitions (stream-partitions), because more would end its feeds "+
			"and its other streams without a group; create a larger topic instead", topology.ErrConflict, name, limit)
	}
	keepsOrder := patch.Apply(t.Config).KeepKeyOrder
	if keepsOrder != nil && !*keepsOrder {
		return nil
	}
	return a.cfg.CheckGrowth(ctx, c, &t)
}

// checkMovedKeys rejects compaction of records whose keys have moved or would move, although Kafka allows it.
// Compaction works within a partition, so no tombstone would remove the old value of such a key.
func (a *Admin) checkMovedKeys(ctx context.Context, name string, patch topology.TopicPatch) error {
	asksForCompaction := patch.Apply(topology.TopicConfig{}).Compacts()
	isRelevant := patch.Partitions > 0 || asksForCompaction
	if !isRelevant || patch.FromKafka {
		return nil
	}
	t, err := a.cfg.Topics.Current(ctx, name)
	if err != nil {
		return err
	}
	if !patch.Apply(t.Config).Compacts() {
		return nil
	}
	hasEarlierRecords := func(b topology.Boundary) bool { return slices.Max(b.Ends) > 0 }
	if !t.Config.Compacts() && slices.ContainsFunc(t.Boundaries(), hasEarlierRecords) {
		return fmt.Errorf("%w: topic %q has records from before partitions were added, so it cannot be compacted: keys have moved, "+
			"and no tombstone would remove their old values; create a compacted topic, and copy the records into it", topology.ErrConflict, name)
	}
	if patch.Partitions <= t.Partitions {
		return nil
	}

	ends := a.cfg.Ends(ctx, t)
	for p, log := range ends {
		if t.MarginsOf(p).Count(log.Start, log.HighWatermark) > 0 {
			return fmt.Errorf("%w: topic %q is compacted and has records, so it cannot get more partitions: keys would move, "+
				"and no tombstone would remove their old values; create a larger topic, and copy the records into it", topology.ErrConflict, name)
		}
	}
	if len(ends) < t.Partitions {
		return fmt.Errorf("%w: compacted topic %q can get more partitions only while it is empty, and not all its leaders have responded; try again",
			topology.ErrUnavailable, name)
	}
	return nil
}

// checkCompaction rejects settings that would begin to compact the jobs or dead letters of a queue (Q16).
func (a *Admin) checkCompaction(ctx context.Context, c core.Caller, name string, requested topology.TopicConfig) error {
	if !requested.Compacts() {
		return nil
	}
	if t, err := a.cfg.Topics.Find(ctx, name); err == nil && t.Config.Compacts() {
		return nil
	}
	return a.cfg.CheckCompactable(ctx, c, name)
}

// DeleteTopic implements core.TopicAdmin.
func (a *Admin) DeleteTopic(ctx context.Context, _ core.Caller, name string) error {
	if err := topology.CheckTopicName(name, false); err != nil {
		return err
	}
	return a.cfg.Topics.Delete(ctx, name)
}

func (a *Admin) topicInfo(t topology.Topic) core.TopicInfo {
	return core.TopicInfo{Topic: t, EffectiveConfig: a.cfg.Topics.EffectiveConfig(t)}
}

// describe reports the offsets and size of each partition. A follower cannot tell how far it is behind, so
// it asks the leader. The local log suffices for a partition that this broker leads, unless it has transactions.
func (a *Admin) describe(ctx context.Context, t topology.Topic) core.TopicInfo {
	v := a.topicInfo(t)
	// Checked before the sizes are read, because a copy can finish in between.
	holdsAll := make([]bool, t.Partitions)
	for p := range topology.Partition(t.Partitions) {
		holdsAll[p] = a.cfg.HoldsAllRecords(t.Log(p), t.Layout())
	}
	infos, txnIndexes := a.cfg.Logs.TopicInfo(t.ID), a.cfg.Logs.TopicInfo(topology.TxnIndexTopic(t.ID))
	leaderEnds := sync.OnceValue(func() map[topology.Partition]committed.Report {
		ctx, cancel := context.WithTimeout(ctx, leaderEndsTimeout)
		defer cancel()
		return a.cfg.Ends(ctx, t)
	})
	self := a.cfg.Members.Self()
	v.Logs = make([]core.PartitionInfo, t.Partitions)
	for i := range v.Logs {
		p, l := topology.Partition(i), &v.Logs[i]
		*l = a.partitionInfo(t, p, infos[p])
		decided, replicates := a.cfg.DecidedEnd(t.Log(p), t.Layout())
		l.Repairing = max(l.HighWatermark, decided.Start) < decided.End
		raiseOffsets(l, decided.Start, decided.End)
		local, oldest := l.Start, l.Oldest
		if l.Start = a.cfg.Archive.Start(t.Log(p), local); l.Start < local {
			l.Oldest = time.Time{} // the oldest record is not local
		}
		// A leader's log has nothing beyond the decided end until its own high watermark moves.
		leads := replicates && l.Leader != nil && *l.Leader == self
		if leads && holdsAll[p] && txnIndexes[p].End == 0 {
			continue
		}
		there, ok := leaderEnds()[p]
		isBehind := there.HighWatermark > l.HighWatermark && there.Size != nil
		if raiseOffsets(l, there.Start, there.HighWatermark); l.Start >= local {
			l.Oldest = oldest
		}
		l.EndUnknown = !ok && !leads
		if !holdsAll[p] || l.EndUnknown || isBehind {
			applySize(l, there.Size)
		}
		if there.Stable < there.HighWatermark {
			l.StableOffset = &there.Stable
		}
	}
	return v
}

// applySize replaces the size of an incomplete local copy with that of the leader's, which may be nil.
func applySize(l *core.PartitionInfo, size *committed.Size) {
	if size == nil {
		l.SizeUnknown = true
		return
	}
	l.Bytes = size.Bytes
	l.Segments = size.Segments
	l.Oldest = size.Oldest
	l.Newest = size.Newest
}

// raiseOffsets applies bounds from another source, unless they are older than those of l.
func raiseOffsets(l *core.PartitionInfo, start, highWatermark topology.Offset) {
	if highWatermark >= l.HighWatermark {
		l.Start, l.HighWatermark, l.End = max(l.Start, start), highWatermark, max(l.End, highWatermark)
	}
}

// leaderEndsTimeout is short because clients describe topics to find leaders, which one hung broker
// must not delay.
const leaderEndsTimeout = 300 * time.Millisecond

func (a *Admin) partitionInfo(t topology.Topic, p topology.Partition, info data.LogInfo) core.PartitionInfo {
	v := core.PartitionInfo{
		Partition: p, Token: int64(t.PartitionToken(p)),
		Start: info.Start, End: info.End, HighWatermark: info.HighWatermark,
		Bytes: info.Bytes, Segments: info.Segments, Oldest: info.Oldest.UTC(), Newest: info.Newest.UTC(),
	}
	if g, ok := a.cfg.Ownership.Leader(t.PartitionToken(p)); ok {
		v.Leader, v.Generation = &g.Leader, &g.Version
	}
	v.Damaged = a.cfg.Logs.Damaged(t.Log(p))
	return v
}
