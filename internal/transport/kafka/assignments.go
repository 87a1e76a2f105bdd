package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A manual replica assignment only determines the number of partitions, because Skein places
// replicas itself. It must be well formed as in Kafka, but may name any brokers: tools that were
// written for a Kafka cluster assume its broker IDs.

func invalidAssignment(format string, args ...any) error {
	return withCode(kerr.InvalidReplicaAssignment, fmt.Errorf(format, args...))
}

// checkNewAssignment validates the manual assignment of a new topic.
func checkNewAssignment(in kmsg.CreateTopicsRequestTopic) error {
	if in.NumPartitions != -1 || in.ReplicationFactor != -1 {
		return withCode(kerr.InvalidRequest, errors.New("with a manual assignment, the partition count and the replication factor must be -1"))
	}
	seen := make([]bool, len(in.ReplicaAssignment))
	for _, a := range in.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= len(seen) || seen[a.Partition] {
			return invalidAssignment("the assignment must list each partition from 0 to %d once", len(seen)-1)
		}
		seen[a.Partition] = true
		if err := checkReplicas(a.Replicas, len(in.ReplicaAssignment[0].Replicas)); err != nil {
			return err
		}
	}
	return withCode(kerr.InvalidPartitions, topology.CheckPartitions(len(seen)))
}

// checkAddedAssignment validates the assignment, if any, of added partitions.
func checkAddedAssignment(assignment []kmsg.CreatePartitionsRequestTopicAssignment, added int) error {
	if len(assignment) > 0 && len(assignment) != added {
		return invalidAssignment("the request adds %d partitions, but assigns %d", added, len(assignment))
	}
	for _, a := range assignment {
		if err := checkReplicas(a.Replicas, len(assignment[0].Replicas)); err != nil {
			return err
		}
	}
	return nil
}

func checkReplicas(replicas []int32, count int) error {
	switch {
	case len(replicas) == 0 || len(replicas) != count:
		return invalidAssignment("all partitions must have the same number of replicas, at least 1")
	case slices.Min(replicas) < 0 || len(slices.Compact(slices.Sorted(slices.Values(replicas)))) < count:
		return invalidAssignment("the replicas of a partition must be distinct broker IDs")
	}
	return nil
}

var errAutomaticPlacement = withCode(kerr.InvalidReplicaAssignment, errors.New("replicas cannot be moved: Skein places them automatically"))

// alterPartitionReassignments accepts only the current replicas. Success for others would make a tool
// wait for a move that never happens.
func alterPartitionReassignments(ctx context.Context, c *call, req *kmsg.AlterPartitionAssignmentsRequest) kmsg.Response {
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	if !c.permits(core.OpAlter, core.ResourceCluster, "") {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp
	}
	var lookup core.PartitionLookup
	outcome := func(t *topology.Topic, p kmsg.AlterPartitionAssignmentsRequestTopicPartition) error {
		if err := c.resolvePartition(ctx, &lookup, t, p.Partition); err != nil {
			return err
		}
		if p.Replicas == nil { // a cancellation
			return kerr.NoReassignmentInProgress
		}
		route, ok := c.cfg.Cluster.Route(t.PartitionToken(topology.Partition(p.Partition)))
		if !ok || !slices.Equal(p.Replicas, describeRange(route.Generation, nil, nil).Replicas) {
			return errAutomaticPlacement
		}
		return nil
	}
	for _, in := range req.Topics {
		t, err := c.findExistingTopic(ctx, in.Topic)
		out := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			code, message := topicAdminErrors.describe(cmp.Or(err, outcome(&t, p)))
			out.Partitions = append(out.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition, ErrorCode: code, ErrorMessage: message})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}
