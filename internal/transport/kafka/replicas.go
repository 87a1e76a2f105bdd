package kafka

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// replicasAPI reports where partitions are stored.
type replicasAPI struct{ cfg *Config }

func (a replicasAPI) apis() []api {
	return []api{handle(0, 0, a.listPartitionReassignments), handle(0, 4, a.describeLogDirs)}
}

func (cfg *Config) mayDescribeCluster(c *call) bool {
	return cfg.Guard == nil || cfg.Guard.Authorizer.Permits(c.caller, core.OpDescribe, core.ResourceCluster, "")
}

// listPartitionReassignments returns an empty list. A generation replaces the replicas in one
// step, so no partition is ever between two assignments.
func (a replicasAPI) listPartitionReassignments(_ context.Context, c *call, _ *kmsg.ListPartitionReassignmentsRequest) kmsg.Response {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if !a.cfg.mayDescribeCluster(c) {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
	}
	return resp
}

// describeLogDirs lists the logs on this broker's disk. A partition has no log until its first write.
func (a replicasAPI) describeLogDirs(ctx context.Context, c *call, req *kmsg.DescribeLogDirsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	cluster, clusterErr := a.cfg.Core.Metadata.DescribeCluster(ctx, c.caller)
	held, logsErr := a.cfg.Core.ClusterAdmin.ListLogs(ctx, c.caller, nil, math.MaxInt)
	if err := cmp.Or(clusterErr, logsErr); err != nil {
		resp.ErrorCode = errorMap{{topology.ErrForbidden, kerr.ClusterAuthorizationFailed}}.code(err)
		return resp
	}
	wanted := map[string][]int32{}
	for _, t := range req.Topics {
		slices.Sort(t.Partitions)
		wanted[t.Topic] = t.Partitions
	}
	dir := kmsg.DescribeLogDirsResponseDir{Dir: cluster.Storage.Dir, TotalBytes: cluster.Storage.Total, UsableBytes: cluster.Storage.Free}
	for _, l := range held.Logs { // sorted by topic
		p := int32(l.Log.Partition)
		if _, listed := slices.BinarySearch(wanted[l.Name], p); req.Topics != nil && !listed || l.Positions || checkWritableName(l.Name) != nil {
			continue
		}
		if n := len(dir.Topics); n == 0 || dir.Topics[n-1].Topic != l.Name {
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: l.Name})
		}
		t := &dir.Topics[len(dir.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: p, Size: l.Bytes, OffsetLag: int64(max(l.HighWatermark-l.End, 0))})
	}
	resp.Dirs = append(resp.Dirs, dir)
	return resp
}
