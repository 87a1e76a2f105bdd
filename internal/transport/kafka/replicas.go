package kafka

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *call) mayDescribeCluster() bool {
	return c.permits(core.OpDescribe, core.ResourceCluster, "")
}

// listPartitionReassignments returns an empty list. A generation replaces the replicas in one
// step, so no partition is ever between two assignments.
func listPartitionReassignments(_ context.Context, c *call, _ *kmsg.ListPartitionReassignmentsRequest) kmsg.Response {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if !c.mayDescribeCluster() {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
	}
	return resp
}

// electLeaders only reports whether partitions have a leader. Elections are automatic, and the leader
// is always the first replica, which Kafka calls preferred. A request for all partitions gets the
// list of elections that it started, which is empty.
func electLeaders(ctx context.Context, c *call, req *kmsg.ElectLeadersRequest) kmsg.Response {
	brokers, cutOff := c.cfg.Cluster.Brokers(), c.cfg.Cluster.CutOff()
	outcome := func(ctx context.Context, lookup *core.PartitionLookup, t *topology.Topic, p int32) error {
		if err := c.resolvePartition(ctx, lookup, t, p); err != nil {
			return err
		}
		route, ok := c.cfg.Cluster.Route(t.PartitionToken(topology.Partition(p)))
		if !ok || cutOff || !slices.ContainsFunc(brokers, func(b Broker) bool { return b.Ordinal == route.Generation.Leader }) {
			return kerr.EligibleLeadersNotAvailable
		}
		return kerr.ElectionNotNeeded
	}
	name := func(t kmsg.ElectLeadersRequestTopic) string { return t.Topic }
	results := eachResource(ctx, req.Topics, name, func(ctx context.Context, in kmsg.ElectLeadersRequestTopic, err error) kmsg.ElectLeadersResponseTopic {
		t, findErr := c.findTopic(ctx, in.Topic)
		var lookup core.PartitionLookup
		out := kmsg.ElectLeadersResponseTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			code := topicAdminErrors.code(cmp.Or(err, findErr, outcome(ctx, &lookup, &t, p)))
			out.Partitions = append(out.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: p, ErrorCode: code})
		}
		return out
	})
	return &kmsg.ElectLeadersResponse{Topics: results}
}

// describeLogDirs lists this broker's logs, with the records that it still has to fetch as their lag.
// A partition has no log until its first write.
func describeLogDirs(ctx context.Context, c *call, req *kmsg.DescribeLogDirsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	wanted := map[string][]int32{}
	for _, t := range req.Topics {
		slices.Sort(t.Partitions)
		wanted[t.Topic] = t.Partitions
	}
	broker, brokerErr := c.cfg.Core.ClusterAdmin.DescribeBroker(ctx, c.caller)
	held, logsErr := c.cfg.Core.ClusterAdmin.ListLogs(ctx, c.caller, nil, math.MaxInt, slices.Collect(maps.Keys(wanted))...)
	if err := cmp.Or(brokerErr, logsErr); err != nil {
		resp.ErrorCode = errorMap{{topology.ErrForbidden, kerr.ClusterAuthorizationFailed}}.code(err)
		return resp
	}
	dir := kmsg.DescribeLogDirsResponseDir{Dir: c.cfg.DataDir, TotalBytes: broker.Usage.DiskBytes, UsableBytes: broker.Usage.FreeBytes}
	for _, l := range held.Logs { // sorted by topic
		p := int32(l.Log.Partition)
		if _, listed := slices.BinarySearch(wanted[l.Name], p); req.Topics != nil && !listed || l.Positions || checkWritableName(l.Name) != nil {
			continue
		}
		if n := len(dir.Topics); n == 0 || dir.Topics[n-1].Topic != l.Name {
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: l.Name})
		}
		t := &dir.Topics[len(dir.Topics)-1]
		lag := int64(max(max(l.HighWatermark, l.Decided.To)-max(l.End, l.Start, l.Decided.From), 0)) + l.Lacks
		t.Partitions = append(t.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: p, Size: l.Bytes, OffsetLag: lag})
	}
	resp.Dirs = append(resp.Dirs, dir)
	return resp
}
