//go:build kafka

package kafkadiff

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func assignmentCases(t *target) {
	broker := []int32{t.send(9, metadata()).(*kmsg.MetadataResponse).Brokers[0].NodeID}
	type assignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment
	create := func(name string, partitions int32, factor int16, a assignment) string {
		topic := t.prefix + strings.ReplaceAll(name, " ", "-")
		t.check(name, 4, createTopics(kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: factor, ReplicaAssignment: a}))
		return topic
	}
	two := assignment{{Partition: 1, Replicas: broker}, {Partition: 0, Replicas: broker}}
	topic := create("two partitions", -1, -1, two)
	create("with a count", 2, -1, two)
	create("with a factor", -1, 1, two)
	create("no partition 0", -1, -1, two[:1])
	create("partition twice", -1, -1, assignment{two[1], two[1]})
	create("no replicas", -1, -1, assignment{{}})
	create("broker twice", -1, -1, assignment{{Replicas: []int32{broker[0], broker[0]}}})
	create("negative broker", -1, -1, assignment{{Replicas: []int32{-1}}})
	until(20*time.Second, func() bool { return t.offset(topic, 1, -1) == 0 })

	grow := func(name string, count int32, replicas []int32) {
		t.check(name, 3, with(growTopic(topic, count), func(r *kmsg.CreatePartitionsRequest) {
			r.Topics[0].Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}}
		}))
	}
	grow("grow, too few assignments", 4, broker)
	grow("grow, no replicas", 3, nil)
	grow("grow", 3, broker)
	until(20*time.Second, func() bool { return t.offset(topic, 2, -1) == 0 })
	t.check("metadata", 9, metadata(topic))

	for v := range int16(2) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{
			{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
				{Partition: 0, Replicas: broker}, {Partition: 1, Replicas: []int32{99}}, {Partition: 2}, {Partition: 3, Replicas: broker},
			}},
			{Topic: "missing", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: broker}}},
		}
		t.check(fmt.Sprint("reassign v", v), v, req)
	}
}
