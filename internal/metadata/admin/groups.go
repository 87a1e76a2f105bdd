package admin

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ListGroups implements core.GroupAdmin.
func (a *Admin) ListGroups(ctx context.Context, _ core.Caller) ([]topology.GroupSummary, error) {
	return a.cfg.Groups.Groups(ctx)
}

// DescribeGroup implements core.GroupAdmin.
func (a *Admin) DescribeGroup(ctx context.Context, _ core.Caller, group string) (topology.GroupDetail, error) {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return topology.GroupDetail{}, err
	}
	g, err := a.cfg.Groups.Group(ctx, group)
	if err != nil {
		return topology.GroupDetail{}, err
	}
	return g, nil
}

// SeekGroup implements core.GroupAdmin.
func (a *Admin) SeekGroup(ctx context.Context, _ core.Caller, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return nil, err
	}
	return a.cfg.Groups.Seek(ctx, group, r)
}

// DeleteGroup implements core.GroupAdmin.
func (a *Admin) DeleteGroup(ctx context.Context, _ core.Caller, group string) error {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return err
	}
	return a.cfg.Groups.DeleteGroup(ctx, group)
}

// DeleteGroupTopic implements core.GroupAdmin.
func (a *Admin) DeleteGroupTopic(ctx context.Context, _ core.Caller, group, topic string) error {
	err := cmp.Or(topology.CheckKafkaGroupID(group), topology.CheckTopicName(topic, false))
	if err != nil {
		return err
	}
	return a.cfg.Groups.DeleteGroupTopic(ctx, group, topic)
}

// GroupSettings implements core.GroupAdmin.
func (a *Admin) GroupSettings(ctx context.Context, _ core.Caller, group string) (topology.GroupSettings, error) {
	if err := topology.CheckName("group", group); err != nil {
		return topology.GroupSettings{}, err
	}
	return a.cfg.Groups.GroupSettings(ctx, group)
}

// UpdateGroup implements core.GroupAdmin.
func (a *Admin) UpdateGroup(ctx context.Context, _ core.Caller, group string, patch []byte) (topology.GroupSettings, error) {
	if err := topology.CheckName("group", group); err != nil {
		return topology.GroupSettings{}, err
	}
	return a.cfg.Groups.PatchGroup(ctx, group, patch)
}

// Redeliver implements core.GroupAdmin.
func (a *Admin) Redeliver(ctx context.Context, _ core.Caller, group string, r topology.RedeliverRequest) error {
	if err := topology.CheckName("group", group); err != nil {
		return err
	}
	return a.cfg.Groups.Redeliver(ctx, group, r)
}
