package access

import (
	"context"
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

type metadata struct {
	g    *Guard
	next core.Metadata
}

func (w metadata) ListTopics(ctx context.Context, c core.Caller) ([]core.TopicInfo, error) {
	gr, err := w.g.requireList(c, core.ResourceTopic)
	if err != nil {
		return nil, err
	}
	list, err := w.next.ListTopics(ctx, c)
	list = without(list, func(t core.TopicInfo) bool { return gr.hidesTopic(t.Name) })
	for i := range list {
		gr.redact(&list[i])
	}
	return list, err
}

func (w metadata) DescribeTopic(ctx context.Context, c core.Caller, name string) (core.TopicInfo, error) {
	gr, err := w.g.require(c, core.OpDescribe, core.ResourceTopic, name)
	if err != nil {
		return core.TopicInfo{}, err
	}
	info, err := w.next.DescribeTopic(ctx, c, name)
	gr.redact(&info)
	return info, err
}

// EnsureTopic needs create for a missing topic, and describe for an existing one.
func (w metadata) EnsureTopic(ctx context.Context, c core.Caller, name string) (core.TopicInfo, error) {
	gr, _ := w.g.grantsOf(c) // without a policy, DescribeTopic fails
	if !gr.on(core.ResourceTopic, name).has(core.OpCreate) {
		info, err := w.DescribeTopic(ctx, c, name)
		if errors.Is(err, topology.ErrUnknownTopic) && w.g.cfg.AutoCreate {
			err = w.g.deny(c, core.OpCreate, core.ResourceTopic, name)
		}
		return info, err
	}
	if gr.hidesTopic(name) {
		if _, err := w.next.DescribeTopic(ctx, c, name); err == nil {
			return core.TopicInfo{}, w.g.deny(c, core.OpDescribe, core.ResourceTopic, name)
		} else if !errors.Is(err, topology.ErrUnknownTopic) {
			return core.TopicInfo{}, err
		}
	}
	info, err := w.next.EnsureTopic(ctx, c, name)
	w.g.audit.changed(c, "ensure-topic", name, nil, err)
	if gr.hidesTopic(name) {
		info.Logs = nil // no more than CreateTopic returns
	}
	gr.redact(&info)
	return info, err
}

func (w metadata) DescribeCluster(ctx context.Context, c core.Caller) (core.ClusterInfo, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceCluster, ""); err != nil {
		return core.ClusterInfo{}, err
	}
	return w.next.DescribeCluster(ctx, c)
}

func (w metadata) Generations(ctx context.Context, c core.Caller, at *token.Token) ([]topology.Generation, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceCluster, ""); err != nil {
		return nil, err
	}
	return w.next.Generations(ctx, c, at)
}

// without filters a copy of list, which the service may still reference.
func without[T any](list []T, hidden func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), hidden)
}
