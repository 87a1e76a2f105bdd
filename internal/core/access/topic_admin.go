package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type topicAdmin struct {
	g    *Guard
	next core.TopicAdmin
}

// CreateTopic tells a caller who may not describe an existing topic only that the name is taken.
func (w topicAdmin) CreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	gr, err := w.g.require(c, core.OpCreate, core.ResourceTopic, name)
	if err != nil {
		return core.TopicInfo{}, false, err
	}
	res, created, err := w.next.CreateTopic(ctx, c, name, partitions, cfg)
	w.g.audit.changed(c, "create-topic", name, cfg, err)
	const describeAll = canDescribe | canDescribeConfigs
	if created || gr.on(core.ResourceTopic, name)&describeAll == describeAll {
		return res, created, err
	}
	if errors.Is(err, topology.ErrConflict) { // a limit, or a comparison with the existing settings
		_, _, err = w.next.ValidateCreateTopic(ctx, c, name, partitions, cfg)
	}
	return core.TopicInfo{}, false, cmp.Or(err, fmt.Errorf("%w: topic %q already exists", topology.ErrConflict, name))
}

// requirePatch checks alter for adding partitions, and alter-configs for any other patch.
func (w topicAdmin) requirePatch(c core.Caller, name string, patch topology.TopicPatch) (grants, error) {
	if patch.Partitions != 0 {
		gr, err := w.g.require(c, core.OpAlter, core.ResourceTopic, name)
		patch.Partitions = 0
		patch.FromKafka = false
		patch.IsDeclaration = false
		if len(patch.Kafka) == 0 {
			patch.Kafka = nil
		}
		if err != nil || reflect.ValueOf(patch).IsZero() {
			return gr, err
		}
	}
	return w.g.require(c, core.OpAlterConfigs, core.ResourceTopic, name)
}

func (w topicAdmin) UpdateTopic(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	gr, err := w.requirePatch(c, name, patch)
	if err != nil {
		return core.TopicInfo{}, err
	}
	res, err := w.next.UpdateTopic(ctx, c, name, patch)
	w.g.audit.changed(c, "update-topic", name, res.Config, err)
	if patch.Partitions != 0 {
		w.g.audit.changed(c, "add-partitions", name, patch.Partitions, err)
	}
	gr.redact(&res)
	return res, err
}

func (w topicAdmin) DeleteTopic(ctx context.Context, c core.Caller, name string) error {
	return w.g.delete(c, "delete-topic", core.ResourceTopic, name, func() error { return w.next.DeleteTopic(ctx, c, name) })
}

func (w topicAdmin) ValidateCreateTopic(ctx context.Context, c core.Caller, name string, partitions int, cfg topology.TopicConfig) (core.TopicInfo, bool, error) {
	if err := w.g.Authorize(c, core.OpCreate, core.ResourceTopic, name); err != nil {
		return core.TopicInfo{}, false, err
	}
	res, isNew, err := w.next.ValidateCreateTopic(ctx, c, name, partitions, cfg)
	if !isNew && !w.g.Permits(c, core.OpDescribeConfigs, core.ResourceTopic, name) {
		res = core.TopicInfo{}
	}
	return res, isNew, err
}

func (w topicAdmin) ValidateUpdateTopic(ctx context.Context, c core.Caller, name string, patch topology.TopicPatch) (core.TopicInfo, error) {
	gr, err := w.requirePatch(c, name, patch)
	if err != nil {
		return core.TopicInfo{}, err
	}
	res, err := w.next.ValidateUpdateTopic(ctx, c, name, patch)
	gr.redact(&res)
	return res, err
}
