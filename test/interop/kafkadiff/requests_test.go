//go:build kafka

package kafkadiff

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// newTopic takes configs as NAME=VALUE; a name alone has a null value.
func newTopic(name string, partitions int32, configs ...string) kmsg.CreateTopicsRequestTopic {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
	for _, c := range configs {
		name, value := splitConfig(c)
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
	}
	return topic
}

func splitConfig(config string) (string, *string) {
	if name, value, ok := strings.Cut(config, "="); ok {
		return name, &value
	}
	return config, nil
}

func createTopics(topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	return &kmsg.CreateTopicsRequest{Topics: topics, TimeoutMillis: 20000}
}

// topic creates a topic and waits until its last partition has a leader.
func (t *target) topic(name string, partitions int32, configs ...string) string {
	name = t.prefix + name
	t.send(4, createTopics(newTopic(name, partitions, configs...)))
	if !until(20*time.Second, func() bool { return t.offset(name, partitions-1, -1) >= 0 }) {
		panic("no leader for " + name)
	}
	return name
}

func (t *target) deleteTopic(name string) {
	t.send(4, &kmsg.DeleteTopicsRequest{TopicNames: []string{name}, TimeoutMillis: 20000})
	until(20*time.Second, func() bool { return t.offset(name, 0, -1) < 0 })
}

func metadata(names ...string) *kmsg.MetadataRequest {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

func produce(topic string, partition int32, batch []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 20000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}},
	}}
}

func (t *target) write(topic string, partition int32, records ...kmsg.Record) {
	t.send(9, produce(topic, partition, t.batch(0, nil, records...)))
}

// fetch reads partition i from offsets[i].
func fetch(topic string, offsets ...int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.Topics = -1, -1, []kmsg.FetchRequestTopic{{Topic: topic}}
	for i, offset := range offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(i), offset, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

// read returns a partition's records from an offset to its end.
func (t *target) read(topic string, from int64) (all []kmsg.Record) {
	for range 1000 {
		got := decode(t.send(12, fetch(topic, from)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches)
		if len(got) == 0 || int64(got[len(got)-1].OffsetDelta) < from {
			break
		}
		all, from = append(all, got...), int64(got[len(got)-1].OffsetDelta)+1
	}
	return all
}

func listOffsets(topic string, partition int32, timestamp int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, Timestamp: timestamp, CurrentLeaderEpoch: -1}}},
	}}
}

func (t *target) offset(topic string, partition int32, timestamp int64) int64 {
	return t.send(7, listOffsets(topic, partition, timestamp)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
}

func deleteRecords(topic string, partition int32, offset int64) *kmsg.DeleteRecordsRequest {
	return &kmsg.DeleteRecordsRequest{TimeoutMillis: 20000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: offset}}},
	}}
}

func growTopic(name string, count int32) *kmsg.CreatePartitionsRequest {
	return &kmsg.CreatePartitionsRequest{TimeoutMillis: 20000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: count}}}
}

func describeConfigs(kind kmsg.ConfigResourceType, name string, configs ...string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: configs}}}
}

func alterConfig(topic string, op kmsg.IncrementalAlterConfigOp, configs ...string) *kmsg.IncrementalAlterConfigsRequest {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, c := range configs {
		name, value := splitConfig(c)
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: op, Value: value})
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
}

func commit(group string, generation int32, member, topic string, partition int32, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Group: group, Generation: generation, MemberID: member, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset, LeaderEpoch: -1}}},
	}}
}

// committed asks for all of a group's offsets if topic is empty. It suits every version.
func committed(group, topic string, partitions ...int32) *kmsg.OffsetFetchRequest {
	req := &kmsg.OffsetFetchRequest{Group: group, Groups: []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}}
	if topic != "" {
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: partitions}}
		req.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: partitions}}
	}
	return req
}

func deleteOffset(group, topic string, partition int32) *kmsg.OffsetDeleteRequest {
	return &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: partition}}},
	}}
}

func join(group, member string, topics ...string) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: topics}
	return &kmsg.JoinGroupRequest{
		Group: group, MemberID: member, ProtocolType: "consumer", SessionTimeoutMillis: 60000, RebalanceTimeoutMillis: 20000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}
}

// syncGroup assigns each of the members a partition of its own.
func syncGroup(group string, generation int32, member string, members ...string) *kmsg.SyncGroupRequest {
	req := &kmsg.SyncGroupRequest{Group: group, Generation: generation, MemberID: member, ProtocolType: new("consumer"), Protocol: new("range")}
	for i, m := range members {
		a := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{int32(i)}}}}
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: m, MemberAssignment: a.AppendTo(nil)})
	}
	return req
}

func heartbeat(group string, generation int32, member string) *kmsg.HeartbeatRequest {
	return &kmsg.HeartbeatRequest{Group: group, Generation: generation, MemberID: member}
}

func leave(group, member string, instance *string) *kmsg.LeaveGroupRequest {
	return &kmsg.LeaveGroupRequest{Group: group, MemberID: member, Members: []kmsg.LeaveGroupRequestMember{{MemberID: member, InstanceID: instance}}}
}

func describeGroups(groups ...string) *kmsg.DescribeGroupsRequest {
	return &kmsg.DescribeGroupsRequest{Groups: groups}
}

// group returns a group name once its coordinator serves.
func (t *target) group(name string) string {
	name = t.prefix + name
	until(30*time.Second, func() bool {
		t.send(3, &kmsg.FindCoordinatorRequest{CoordinatorKey: name})
		return t.send(7, committed(name, "")).(*kmsg.OffsetFetchResponse).ErrorCode == 0
	})
	return name
}

func (t *target) awaitState(group, state string) bool {
	return until(15*time.Second, func() bool {
		return t.send(5, describeGroups(group)).(*kmsg.DescribeGroupsResponse).Groups[0].State == state
	})
}

// with applies edit to v and returns it.
func with[T any](v T, edit func(T)) T {
	edit(v)
	return v
}
