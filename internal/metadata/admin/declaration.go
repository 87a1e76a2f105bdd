package admin

import (
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// updateFunc makes or validates a change of a topic.
type updateFunc func(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error)

// declare calls update with the part of a declaration that lowers neither the partition count nor a
// setting that deletes records.
func (a *Admin) declare(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch, update updateFunc) (core.TopicInfo, error) {
	if err := topology.CheckTopicName(name, false); err != nil {
		return core.TopicInfo{}, err
	}
	current, err := a.cfg.Topics.Current(ctx, name) // the local view may lack a recent raise
	if err != nil {
		return core.TopicInfo{}, err
	}
	declared := current
	declared.Config = patch.Apply(current.Config)
	kept, err := preview.KeptSettings(a.describe(ctx, current), a.cfg.Topics.EffectiveConfig(declared))
	if err != nil {
		return core.TopicInfo{}, err
	}

	patch.IsDeclaration = false
	for _, field := range kept {
		s, _ := topology.FindTopicSetting(field)
		s.Omit(&patch)
	}
	info, err := update(ctx, c, name, patch)
	// The count is compared only after a rejection, because the topic may grow at any time.
	if errors.Is(err, topology.ErrInvalid) && a.hasMorePartitions(ctx, name, patch.Partitions) {
		patch.Partitions = 0
		info, err = update(ctx, c, name, patch)
	}
	info.Kept = kept
	return info, err
}

func (a *Admin) hasMorePartitions(ctx context.Context, name string, declared int) bool {
	if declared == 0 {
		return false
	}
	t, err := a.cfg.Topics.Current(ctx, name)
	return err == nil && t.Partitions > declared
}
