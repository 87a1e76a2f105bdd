package groups

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// oneNativeGroup holds the group "native".
type oneNativeGroup struct{ Native }

func (oneNativeGroup) Groups(context.Context) ([]topology.GroupSummary, error) {
	return []topology.GroupSummary{{Name: "native"}}, nil
}

func (oneNativeGroup) Group(_ context.Context, name string) (d topology.GroupDetail, err error) {
	if name != "native" {
		err = topology.ErrUnknownGroup
	}
	return d, err
}

func (oneNativeGroup) HasGroup(_ context.Context, name string) bool { return name == "native" }

func (oneNativeGroup) DeleteGroup(context.Context, string) error { return nil }

func (oneNativeGroup) Seek(context.Context, string, topology.SeekRequest) ([]topology.PositionChange, error) {
	return nil, nil
}

// leaderlessKafka and leaderlessQueues fail as the services do without their coordinators.
type (
	leaderlessKafka  struct{ Kafka }
	leaderlessQueues struct{ Queues }
)

func (leaderlessKafka) Exists(context.Context, string) (bool, error) {
	return false, topology.ErrUnavailable
}

func (leaderlessKafka) Group(context.Context, string) (topology.GroupDetail, error) {
	return topology.GroupDetail{}, topology.ErrUnavailable
}

func (leaderlessKafka) Groups(context.Context, time.Duration) ([]topology.GroupSummary, error) {
	return nil, topology.ErrUnavailable
}

func (leaderlessQueues) Exists(context.Context, string) (bool, error) {
	return false, topology.ErrUnavailable
}

func (leaderlessQueues) ListQueues(context.Context, core.Caller, string) ([]topology.QueueStatus, error) {
	return nil, topology.ErrUnavailable
}

func TestNativeGroupsNeedNoOtherCoordinator(t *testing.T) {
	for missing, d := range map[string]Directory{
		"Kafka":  {Kafka: leaderlessKafka{}, ServesKafka: true},
		"queues": {Queues: leaderlessQueues{}},
	} {
		d.Native = oneNativeGroup{}
		d.CheckConnected = func() error { return nil }
		d.AwaitTopics = func(context.Context) error { return nil }
		synctest.Test(t, func(t *testing.T) {
			ctx, caller := t.Context(), core.Caller{}
			list, err := d.ListGroups(ctx, caller, "")
			if len(list) != 1 || !errors.Is(err, core.ErrPartialList) {
				t.Errorf("without %s: list: %v, %v", missing, list, err)
			}
			// Another name may be of the missing kind, so it is not reported as unknown.
			for name, want := range map[string]error{"native": nil, "other": topology.ErrUnavailable} {
				_, describeErr := d.DescribeGroup(ctx, caller, name)
				_, seekErr := d.SeekGroup(ctx, caller, name, topology.SeekRequest{})
				deleteErr := d.DeleteGroup(ctx, caller, name)
				for request, err := range map[string]error{"describe": describeErr, "seek": seekErr, "delete": deleteErr} {
					if !errors.Is(err, want) {
						t.Errorf("without %s: %s %s: %v, want %v", missing, request, name, err, want)
					}
				}
			}
		})
	}
}

func TestNativeNameIsPermittedWithoutCoordinators(t *testing.T) {
	d := Directory{Kafka: leaderlessKafka{}, ServesKafka: true, Queues: leaderlessQueues{}}
	if err := d.CheckNativeName(t.Context(), "new"); err != nil {
		t.Error(err)
	}
}

// unlistedNative fails the test if all its groups are listed.
type unlistedNative struct {
	Native
	t *testing.T
}

func (n unlistedNative) Groups(context.Context) ([]topology.GroupSummary, error) {
	n.t.Error("listed all groups")
	return nil, nil
}

func (unlistedNative) GroupsOf(context.Context, topology.Topic) ([]string, error) {
	return []string{"native"}, nil
}

func (leaderlessKafka) GroupsOf(context.Context, string, time.Duration) ([]string, error) {
	return nil, topology.ErrUnavailable
}

func TestReadersOfATopicArePartialWithoutACoordinator(t *testing.T) {
	for missing, d := range map[string]Directory{
		"Kafka":  {Kafka: leaderlessKafka{}, ServesKafka: true},
		"queues": {Queues: leaderlessQueues{}},
	} {
		d.Native = unlistedNative{t: t}
		d.CheckConnected = func() error { return nil }
		d.AwaitTopics = func(context.Context) error { return nil }
		d.LookUpTopic = func(string) (topology.Topic, bool) { return topology.Topic{}, true }
		names, err := d.GroupsOf(t.Context(), "t")
		if len(names) != 1 || !errors.Is(err, core.ErrPartialList) {
			t.Errorf("without %s: %q, %v", missing, names, err)
		}
	}
}

func TestFewReadersAreDescribedInsteadOfListed(t *testing.T) {
	d := Directory{Native: unlistedNative{oneNativeGroup{}, t}}
	d.CheckConnected = func() error { return nil }
	d.AwaitTopics = func(context.Context) error { return nil }
	d.LookUpTopic = func(string) (topology.Topic, bool) { return topology.Topic{}, true }
	if list, err := d.ListGroups(t.Context(), core.Caller{}, "t"); err != nil || len(list) != 1 {
		t.Errorf("got %+v, %v", list, err)
	}

	d.Native = twoNativeGroups{d.Native}
	d.Queues = leaderlessQueues{}
	list, err := d.ListGroups(t.Context(), core.Caller{}, "t")
	if len(list) != 1 || list[0].Name != "native" || !errors.Is(err, core.ErrPartialList) {
		t.Errorf("without queues: %+v, %v", list, err)
	}
}

type twoNativeGroups struct{ Native }

func (twoNativeGroups) Groups(context.Context) ([]topology.GroupSummary, error) {
	return []topology.GroupSummary{{Name: "native", Topics: []string{"t"}}, {Name: "other", Topics: []string{"u"}}}, nil
}
