package apiclient

import (
	"context"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxDescribedGroups bounds the cost of GroupDetails: to describe one group, every broker scans
// every topic.
const maxDescribedGroups = 10

// GroupDetails returns the assignments of the groups that have members. Above maxDescribedGroups,
// and while a range cannot be read, they are estimates. If further groups may exist, it also returns
// core.ErrPartialList.
func (c *Client) GroupDetails(ctx context.Context) ([]topology.GroupDetail, error) {
	var list struct{ Groups []topology.GroupSummary }
	resp, err := c.do(ctx, request{method: http.MethodGet, path: "/v1/groups", accept: "application/json", out: &list, idempotent: true})
	if err != nil {
		return nil, err
	}
	details, err := c.assignments(ctx, list.Groups)
	if err == nil && resp.header.Get("Skein-Warning") != "" {
		err = core.ErrPartialList
	}
	return details, err
}

func (c *Client) assignments(ctx context.Context, groups []topology.GroupSummary) ([]topology.GroupDetail, error) {
	groups = slices.DeleteFunc(groups, func(g topology.GroupSummary) bool { return g.Members == 0 })
	if len(groups) <= maxDescribedGroups {
		list, err := c.describeGroups(ctx, groups)
		if StatusOf(err) != http.StatusServiceUnavailable {
			return list, err
		}
	}
	topics, _, err := c.Topics(ctx)
	return EstimateAssignments(groups, topics), err
}

func (c *Client) describeGroups(ctx context.Context, groups []topology.GroupSummary) (list []topology.GroupDetail, err error) {
	list = make([]topology.GroupDetail, len(groups))
	for i, g := range groups {
		if list[i], _, err = c.Group(ctx, g.Name); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// EstimateAssignments assumes that a group with members consumes every partition of its topics.
// Each partition has only its token, and the group's name as its owner.
func EstimateAssignments(groups []topology.GroupSummary, topics []core.TopicInfo) (details []topology.GroupDetail) {
	byName := map[string]topology.Topic{}
	for _, t := range topics {
		byName[t.Name] = t.Topic
	}
	for _, g := range groups {
		if g.Members == 0 {
			continue
		}
		d := topology.GroupDetail{Name: g.Name}
		for _, name := range g.Topics {
			t := byName[name]
			for p := range topology.Partition(t.Partitions) {
				d.Partitions = append(d.Partitions, topology.GroupPartition{Token: t.PartitionToken(p), Owner: g.Name})
			}
		}
		details = append(details, d)
	}
	return details
}
