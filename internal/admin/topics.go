package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// ListTopics implements core.Metadata.
func (a *Admin) ListTopics(context.Context, core.Caller) ([]core.TopicInfo, error) {
	list := a.cfg.Topics.List()
	infos := make([]core.TopicInfo, len(list))
	for i, t := range list {
		infos[i] = a.topicInfo(t)
	}
	return infos, nil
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
func (a *Admin) EnsureTopic(ctx context.Context, c core.Caller, name string, p topology.Partitioner) (core.TopicInfo, error) {
	var cfg topology.TopicConfig
	if p != "" {
		cfg.Partitioner = &p
	}
	t, err := a.cfg.Topics.EnsureWith(core.WithCaller(ctx, c), name, cfg)
	if err != nil {
		return core.TopicInfo{}, err
	}
	return a.describe(ctx, t), nil
}

// CreateTopic implements core.TopicAdmin.
func (a *Admin) CreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	t, created, err := a.cfg.Topics.Create(core.WithCaller(ctx, c), name, partitions, cfg)
	return a.topicInfo(t), created, err
}

// UpdateTopic implements core.TopicAdmin.
func (a *Admin) UpdateTopic(ctx context.Context, _ core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	if err := topology.CheckTopicName(name, false); err != nil {
		return core.TopicInfo{}, err
	}
	t, err := a.cfg.Topics.Update(ctx, name, patch)
	return a.topicInfo(t), err
}

// ValidateCreateTopic implements core.TopicAdmin.
func (a *Admin) ValidateCreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	t, isNew, err := a.cfg.Topics.ValidateCreate(core.WithCaller(ctx, c), name, partitions, cfg)
	return a.topicInfo(t), isNew, err
}

// ValidateUpdateTopic implements core.TopicAdmin.
func (a *Admin) ValidateUpdateTopic(ctx context.Context, _ core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	if err := topology.CheckTopicName(name, false); err != nil {
		return core.TopicInfo{}, err
	}
	t, err := a.cfg.Topics.ValidateUpdate(ctx, name, patch)
	if err != nil {
		return core.TopicInfo{}, err
	}
	info := a.topicInfo(t)
	if n, err := a.countExpired(ctx, info); err == nil {
		info.RecordsToDelete = &n
	} else {
		a.log.Debug().Err(err).Str("topic", name).Msg("could not count the records that a change would delete")
	}
	return info, nil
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

func (a *Admin) describe(ctx context.Context, t topology.Topic) core.TopicInfo {
	v := a.topicInfo(t)
	infos := a.cfg.Logs.TopicInfo(t.ID)
	remoteEnds := a.remoteEnds(ctx, t)
	v.Logs = make([]core.PartitionInfo, t.Partitions)
	for i := range v.Logs {
		p := topology.Partition(i)
		info := infos[p]
		if there, ok := remoteEnds[p]; ok && there.HighWatermark >= info.HighWatermark {
			info.Start, info.HighWatermark, info.End = there.Start, there.HighWatermark, max(info.End, there.HighWatermark)
		}
		v.Logs[i] = a.partitionInfo(t, p, info)
	}
	return v
}

// remoteEndsTimeout is short because clients describe topics to find leaders, which one hung broker
// must not delay.
const remoteEndsTimeout = 300 * time.Millisecond

// remoteEnds returns the offsets of the partitions that this broker does not replicate.
func (a *Admin) remoteEnds(ctx context.Context, t topology.Topic) map[topology.Partition]data.LogInfo {
	if a.cfg.Ends == nil {
		return nil
	}
	self := a.cfg.Members.Self()
	var lacks []topology.Partition
	for p := range topology.Partition(t.Partitions) {
		if g, ok := a.cfg.Ownership.Leader(t.PartitionToken(p)); ok && g.Leader != self && !slices.Contains(g.Followers, self) {
			lacks = append(lacks, p)
		}
	}
	if len(lacks) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, remoteEndsTimeout)
	defer cancel()
	ends := a.cfg.Ends(ctx, t)
	maps.DeleteFunc(ends, func(p topology.Partition, _ data.LogInfo) bool { return !slices.Contains(lacks, p) })
	return ends
}

func (a *Admin) partitionInfo(t topology.Topic, p topology.Partition, info data.LogInfo) core.PartitionInfo {
	v := core.PartitionInfo{
		Partition: p, Token: int64(t.PartitionToken(p)),
		Start: info.Start, End: info.End, HighWatermark: info.HighWatermark,
		Bytes: info.Bytes, Segments: info.Segments, Oldest: utc(info.Oldest), Newest: utc(info.Newest),
	}
	if g, ok := a.cfg.Ownership.Leader(t.PartitionToken(p)); ok {
		v.Leader, v.Generation = &g.Leader, &g.Version
	}
	for _, d := range a.cfg.Logs.Damaged(t.Log(p)) {
		v.Damaged = append(v.Damaged, topology.OffsetSpan{From: d.From, To: d.To})
	}
	return v
}

func utc(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.UTC()
}
