package groupview

import (
	"context"
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// leaderless fails as queues do without their coordinator.
type leaderless struct{ Queues }

func (leaderless) Exists(context.Context, string) (bool, error) {
	return false, topology.ErrUnavailable
}

func (leaderless) ListQueues(context.Context, core.Caller) ([]topology.QueueStatus, error) {
	return nil, topology.ErrUnavailable
}

// oneGroup holds the group "native".
type oneGroup struct{ core.GroupAdmin }

func (oneGroup) ListGroups(context.Context, core.Caller) ([]topology.GroupSummary, error) {
	return []topology.GroupSummary{{Name: "native"}}, nil
}

func (oneGroup) DescribeGroup(_ context.Context, _ core.Caller, name string) (d topology.GroupDetail, err error) {
	if name != "native" {
		err = topology.ErrUnknownGroup
	}
	return d, err
}

func (oneGroup) DeleteGroup(context.Context, core.Caller, string) error { return nil }

func TestGroupsNeedNoQueueCoordinator(t *testing.T) {
	a := Admin{Groups: oneGroup{}, Queues: leaderless{}, FeatureLevel: func() topology.FeatureLevel { return topology.Level5 }}
	if list, err := a.ListGroups(t.Context(), core.Caller{}); len(list) != 1 || !errors.Is(err, core.ErrPartialList) {
		t.Errorf("list: %v, %v", list, err)
	}
	// Another name may be a queue, so it is not reported as unknown.
	for name, want := range map[string]error{"native": nil, "other": topology.ErrUnavailable} {
		_, describeErr := a.DescribeGroup(t.Context(), core.Caller{}, name)
		if err := a.DeleteGroup(t.Context(), core.Caller{}, name); !errors.Is(describeErr, want) || !errors.Is(err, want) {
			t.Errorf("%s: describe: %v; delete: %v; want %v", name, describeErr, err, want)
		}
	}
}
