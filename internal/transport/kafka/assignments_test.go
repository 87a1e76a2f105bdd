//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestManualAssignments(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	cl := newClient(t, b)
	create := func(second int32, replicas ...int32) error {
		topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: -1, ReplicationFactor: -1}
		topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}, {Partition: second, Replicas: replicas}}
		req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}}
		return kerr.ErrorForCode(request[*kmsg.CreateTopicsResponse](t, cl, req).Topics[0].ErrorCode)
	}
	wantAdminError(t, "a gap", create(2, 2, 3), kerr.InvalidReplicaAssignment)
	wantAdminError(t, "a repeated broker", create(1, 2, 2), kerr.InvalidReplicaAssignment)
	wantAdminError(t, "the brokers of another cluster", create(1, 2, 3), nil)

	grow := func(count int32) error {
		topic := kmsg.CreatePartitionsRequestTopic{Topic: "t", Count: count, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{3, 1}}}}
		req := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{topic}}
		return kerr.ErrorForCode(request[*kmsg.CreatePartitionsResponse](t, cl, req).Topics[0].ErrorCode)
	}
	wantAdminError(t, "too few assignments", grow(4), kerr.InvalidReplicaAssignment)
	wantAdminError(t, "grow", grow(3), nil)
	var topic core.TopicInfo
	if b.Do("GET /v1/topics/t", "", &topic); topic.Partitions != 3 {
		t.Errorf("%d partitions, want 3", topic.Partitions)
	}

	move := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
		{Partition: 0, Replicas: []int32{0}}, {Partition: 1, Replicas: []int32{1}}, {Partition: 2}, {Partition: 3},
	}}
	got := request[*kmsg.AlterPartitionAssignmentsResponse](t, cl, &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{move}})
	for i, want := range []error{nil, kerr.InvalidReplicaAssignment, kerr.NoReassignmentInProgress, kerr.UnknownTopicOrPartition} {
		wantAdminError(t, "reassignment", kerr.ErrorForCode(got.Topics[0].Partitions[i].ErrorCode), want)
	}
}
