package access

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// listedGroups panics if a group is described.
type listedGroups struct {
	core.GroupAdmin
	list []topology.GroupSummary
}

func (g listedGroups) ListGroups(context.Context, core.Caller, string) ([]topology.GroupSummary, error) {
	return g.list, nil
}

func TestListGroupsDescribesNoGroupWithoutVisibleLag(t *testing.T) {
	w := groupAdmin{
		g: newTestGuard(
			core.ACL{Principal: alice.Principal, Resource: core.ResourceGroup, Name: "*", Operation: core.OpDescribe},
			core.ACL{Principal: alice.Principal, Resource: core.ResourceTopic, Name: "shared", Operation: core.OpDescribe}).Guard,
		next: listedGroups{list: []topology.GroupSummary{
			{Name: "hidden", Topics: []string{"private"}, Lag: 5},
			{Name: "caught-up", Topics: []string{"private", "shared"}},
		}},
	}
	got, err := w.ListGroups(t.Context(), alice, "")
	if err != nil || len(got) != 2 || got[0].Lag != 0 || len(got[0].Topics) != 0 || len(got[1].Topics) != 1 {
		t.Errorf("got %+v, %v; want both groups, without the private topic and its lag", got, err)
	}
	if got, err := w.ListGroups(t.Context(), alice, "private"); err != nil || len(got) != 0 {
		t.Errorf("the private topic has the readers %+v, %v", got, err)
	}
}

// describedGroup describes every group alike.
type describedGroup struct {
	core.GroupAdmin
	detail topology.GroupDetail
}

func (g describedGroup) DescribeGroup(context.Context, core.Caller, string) (topology.GroupDetail, error) {
	return g.detail, nil
}

func TestDescribeGroupCountsOnlyVisiblePartitions(t *testing.T) {
	w := groupAdmin{
		g: newTestGuard(
			core.ACL{Principal: alice.Principal, Resource: core.ResourceGroup, Name: "*", Operation: core.OpDescribe},
			core.ACL{Principal: alice.Principal, Resource: core.ResourceTopic, Name: "shared", Operation: core.OpDescribe}).Guard,
		next: describedGroup{detail: topology.GroupDetail{
			Members:    []topology.GroupMember{{ID: "m", Partitions: 3}},
			Partitions: []topology.GroupPartition{{Topic: "private", Owner: "m"}, {Topic: "private", Owner: "m"}, {Topic: "shared", Owner: "m"}},
		}},
	}
	if got, err := w.DescribeGroup(t.Context(), alice, "g"); err != nil || got.Members[0].Partitions != 1 {
		t.Errorf("got %+v, %v; want a member with 1 partition", got, err)
	}
}
