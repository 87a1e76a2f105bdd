package laghttp

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// Local is a cluster whose windows this process holds.
type Local struct{ *lag.State }

// Topics implements Cluster.
func (l Local) Topics(context.Context) ([]string, error) { return l.State.Topics(), nil }

// TopicEnds implements Cluster.
func (l Local) TopicEnds(_ context.Context, topic string) ([]int64, error) {
	ends, ok := l.State.TopicEnds(topic)
	if !ok {
		return nil, topology.ErrUnknownTopic
	}
	return ends, nil
}

// Groups implements Cluster.
func (l Local) Groups(context.Context) ([]string, error) {
	return l.State.Groups(), l.CheckComplete()
}

// GroupsOf implements Cluster.
func (l Local) GroupsOf(_ context.Context, topic string) ([]string, error) {
	return l.State.GroupsOf(topic), l.CheckComplete()
}

// Group implements Cluster.
func (l Local) Group(_ context.Context, group string) (lag.GroupStatus, bool) {
	return l.State.Group(group)
}

// Sampled returns the statuses of the known groups among names.
func (l Local) Sampled(_ context.Context, names []string) []lag.GroupStatus { return l.Select(names) }

// Forget implements Cluster.
func (l Local) Forget(_ context.Context, group, topic string) { l.State.Forget(group, topic) }

// History returns a group's past lag.
func (l Local) History(_ context.Context, group string) lag.History {
	w, _ := l.Windows(group)
	return w.History
}
