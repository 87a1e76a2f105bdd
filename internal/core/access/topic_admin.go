package access

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

type topicAdmin struct {
	g    *Guard
	next core.TopicAdmin
}

func (w topicAdmin) CreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	if err := w.g.Authorize(c, core.OpCreate, core.ResourceTopic, name); err != nil {
		return core.TopicInfo{}, false, err
	}
	res, created, err := w.next.CreateTopic(ctx, c, name, partitions, cfg)
	w.g.audit.changed(c, "create-topic", name, cfg, err)
	return res, created, err
}

func (w topicAdmin) UpdateTopic(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceTopic, name); err != nil {
		return core.TopicInfo{}, err
	}
	res, err := w.next.UpdateTopic(ctx, c, name, patch)
	w.g.audit.changed(c, "update-topic", name, res.Config, err)
	if patch.Partitions != 0 {
		w.g.audit.changed(c, "add-partitions", name, patch.Partitions, err)
	}
	return res, err
}

func (w topicAdmin) DeleteTopic(ctx context.Context, c core.Caller, name string) error {
	if err := w.g.Authorize(c, core.OpDelete, core.ResourceTopic, name); err != nil {
		return err
	}
	err := w.next.DeleteTopic(ctx, c, name)
	w.g.audit.changed(c, "delete-topic", name, nil, err)
	return err
}

func (w topicAdmin) ValidateCreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	if err := w.g.Authorize(c, core.OpCreate, core.ResourceTopic, name); err != nil {
		return core.TopicInfo{}, false, err
	}
	return w.next.ValidateCreateTopic(ctx, c, name, partitions, cfg)
}

func (w topicAdmin) ValidateUpdateTopic(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceTopic, name); err != nil {
		return core.TopicInfo{}, err
	}
	return w.next.ValidateUpdateTopic(ctx, c, name, patch)
}
