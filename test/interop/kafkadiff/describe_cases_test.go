//go:build kafka

package kafkadiff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type cursor = kmsg.DescribeTopicPartitionsRequestCursor

func describePartitions(limit int32, from *cursor, topics ...string) *kmsg.DescribeTopicPartitionsRequest {
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit, Cursor: from}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	return req
}

func describeProducers(topic string, partitions ...int32) *kmsg.DescribeProducersRequest {
	return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: partitions}}}
}

func describeCases(t *target) {
	t.check("cluster with fenced brokers", 2, &kmsg.DescribeClusterRequest{EndpointType: 1, IncludeFencedBrokers: true})
	t.check("cluster v2", 2, &kmsg.DescribeClusterRequest{EndpointType: 1})

	a, b, missing := t.topic("a", 3), t.topic("b", 2), t.prefix+"missing"
	for _, limit := range []int32{-1, 0, 2, 3, 4, 5, 2000} {
		t.check(fmt.Sprint("limit ", limit), 0, describePartitions(limit, nil, b, a, b))
	}
	for name, from := range map[string]*cursor{
		"within a topic": {Topic: a, Partition: 2}, "at the second topic": {Topic: b}, "at the end": {Topic: a, Partition: 3},
		"beyond the end": {Topic: a, Partition: 9}, "negative": {Topic: a, Partition: -1}, "at another topic": {Topic: missing},
	} {
		t.check("cursor "+name, 0, describePartitions(2, from, a, b))
	}
	t.check("cursor in all topics", 0, describePartitions(1, &cursor{Topic: a, Partition: 1}))
	t.check("negative cursor in all topics", 0, describePartitions(1, &cursor{Topic: a, Partition: -1}))
	t.check("unknown topics", 0, describePartitions(9, nil, missing, a, "a b"))
	t.check("empty topic name", 0, describePartitions(9, nil, a, ""))
	t.check("unknown topic after a full page", 0, describePartitions(3, nil, missing, a))

	t.write(a, 0, record("k", "v"))
	t.check("no producers", 0, describeProducers(a, 0, 1))
	for i, id := range []int64{7, 7, 8} {
		t.check(fmt.Sprint("batch ", i), 9, produce(a, 0, t.batch(0, func(b *kmsg.RecordBatch) {
			b.ProducerID, b.ProducerEpoch, b.FirstSequence = id, 1, int32(i%2*3)
		}, values(3, 1)...)))
	}
	t.check("producers", 0, describeProducers(a, 0, 1, 3, -1))
	t.check("producers of an unknown topic", 0, describeProducers(missing, 0))
	t.check("producers of a bad name", 0, describeProducers("a b", 0))

	t.check("record of 20 MB", 9, produce(b, 0, t.batch(3, nil, values(1, 20_000_000)...)))
}

func userNameCases(t *target) {
	topic := t.topic("t", 1)
	names := []string{"svc/host", "a b", "üser", "a,b"}
	for _, name := range names {
		t.check("create "+name, 0, upsertSCRAM(name, 4096, 1))
	}
	grant := func(name, user string, op kmsg.ACLOperation) {
		req := acl(kmsg.ACLResourceTypeTopic, topic, op)
		req.Creations[0].Principal = "User:" + user
		t.change(name, 3, req)
	}
	grant("ACL", names[0], kmsg.ACLOperationRead)
	t.check("describe", 0, describeSCRAM(names...))

	for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationAlterConfigs, kmsg.ACLOperationDescribe, kmsg.ACLOperationRead} {
		grant("grant "+op.String(), "app", op)
		t.user = "app"
		t.check("partitions with "+op.String(), 0, describePartitions(9, nil, topic))
		t.check("producers with "+op.String(), 0, describeProducers(topic, 0))
		t.user = "admin"
	}
	t.change("delete the ACLs", 3, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{
		{ResourceType: 1, ResourceName: &topic, ResourcePatternType: 1, Operation: 1, PermissionType: 1},
	}})
}
