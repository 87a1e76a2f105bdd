//go:build kafka

package kafkadiff

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func metadataCases(t *target) {
	topic := t.topic("meta", 2)
	for v := range int16(13) {
		t.check(fmt.Sprint("known topic v", v), v, metadata(topic))
	}
	for _, name := range []string{"missing", "", "a b", ".", "é", "__missing", strings.Repeat("x", 250)} {
		t.check(fmt.Sprintf("name %.10q", name), 9, metadata(name))
	}
	t.check("no topics", 9, metadata())
	t.check("repeated topic", 9, metadata(topic, topic))
	id := t.send(12, metadata(topic)).(*kmsg.MetadataResponse).Topics[0].TopicID
	t.check("by id", 12, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}})
	t.check("unknown id", 12, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: [16]byte{9}}}})
	t.check("authorized operations", 9, with(metadata(topic), func(r *kmsg.MetadataRequest) { r.IncludeTopicAuthorizedOperations = true }))
	t.check("describe cluster", 1, &kmsg.DescribeClusterRequest{EndpointType: 1})
	t.check("describe controllers", 1, &kmsg.DescribeClusterRequest{EndpointType: 2})
	t.check("reassignments", 0, &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: 5000})
	t.check("elect leaders", 2, &kmsg.ElectLeadersRequest{TimeoutMillis: 5000, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0, 7}}}})
	t.check("ACLs without authorizer", 3, &kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1})
	t.check("SASL on an open port", 1, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
	group := t.group("meta")
	t.check("version 13", 13, metadata(topic))
	for v := range int16(7) {
		t.check(fmt.Sprint("coordinator v", v), v, &kmsg.FindCoordinatorRequest{CoordinatorKey: group, CoordinatorKeys: []string{group, ""}})
	}
}

func topicCases(t *target) {
	p := t.prefix
	one := func(name string, edit func(*kmsg.CreateTopicsRequestTopic)) {
		topic := newTopic(p+strings.ReplaceAll(name, " ", "-"), 1)
		edit(&topic)
		t.check(name, 4, createTopics(topic))
	}
	type topic = *kmsg.CreateTopicsRequestTopic
	for _, n := range []int32{-2, -1, 0, 7} {
		one(fmt.Sprint("partitions ", n), func(r topic) { r.NumPartitions = n })
	}
	for _, n := range []int16{-2, -1, 0, 3, 4} {
		one(fmt.Sprint("factor ", n), func(r topic) { r.ReplicationFactor = n })
	}
	for _, name := range []string{"", ".", "..", "a/b", "_" + p, "__" + p, p + "a.b", p + "a_b", p + strings.Repeat("x", 249-len(p)), strings.Repeat("x", 250)} {
		one(fmt.Sprintf("name %.8q of %d", strings.ReplaceAll(name, p, ""), len(name)), func(r topic) { r.Topic = name })
	}
	existing := t.topic("existing", 2)
	t.check("exists", 4, createTopics(newTopic(existing, 2)))
	t.check("exists, other count", 4, createTopics(newTopic(existing, 3)))
	t.check("exists, bad count", 4, createTopics(newTopic(existing, 0)))
	t.check("exists, bad config", 4, createTopics(newTopic(existing, 2, "nonsense=1")))
	t.check("named twice", 4, createTopics(newTopic(p+"twice", 1), newTopic(p+"twice", 1), newTopic(p+"once", 1)))
	t.check("no topics", 4, createTopics())
	t.check("timeout 0", 4, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{newTopic(p+"hasty", 1)}})
	validate := func(r *kmsg.CreateTopicsRequest) { r.ValidateOnly = true }
	t.check("validate only", 4, with(createTopics(newTopic(p+"dry", 1), newTopic(existing, 1)), validate))
	t.check("validate only creates nothing", 9, metadata(p+"dry"))
	created := t.send(7, createTopics(newTopic(p+"v7", 3))).(*kmsg.CreateTopicsResponse)
	created.Topics[0].Configs = nil
	t.note("create v7", created)

	for _, n := range []int32{-1, 0, 1, 2, 5} {
		t.check(fmt.Sprint("grow to ", n), 3, growTopic(existing, n))
	}
	t.check("grow unknown", 3, growTopic("missing", 2))
	t.check("grow bad name", 3, growTopic("a b", 2))
	t.check("grow validate only", 3, with(growTopic(existing, 9), func(r *kmsg.CreatePartitionsRequest) { r.ValidateOnly = true }))
	t.check("grow twice", 3, with(growTopic(existing, 9), func(r *kmsg.CreatePartitionsRequest) { r.Topics = append(r.Topics, r.Topics[0]) }))
	until(10*time.Second, func() bool { return t.offset(existing, 4, -1) == 0 })
	t.check("grown", 9, metadata(existing))

	byName := func(names ...string) *kmsg.DeleteTopicsRequest {
		return &kmsg.DeleteTopicsRequest{TopicNames: names, TimeoutMillis: 20000}
	}
	byID := func(name *string, id [16]byte) *kmsg.DeleteTopicsRequest {
		return &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: name, TopicID: id}}, TimeoutMillis: 20000}
	}
	t.check("delete unknown", 5, byName("missing"))
	t.check("delete bad name", 5, byName("a b"))
	t.check("delete twice", 5, byName(existing, existing))
	t.check("delete unknown id", 6, byID(nil, [16]byte{9}))
	t.check("delete name and id", 6, byID(&existing, created.Topics[0].TopicID))
	t.check("delete by id", 6, byID(nil, created.Topics[0].TopicID))
	t.check("delete by name v6", 6, byID(&existing, [16]byte{}))
	t.check("delete again", 5, byName(existing))
}

func configCases(t *target) {
	const kind = kmsg.ConfigResourceTypeTopic
	topic := t.topic("configs", 1)
	for _, name := range strings.Fields(`cleanup.policy compression.type delete.retention.ms file.delete.delay.ms flush.messages flush.ms
		index.interval.bytes local.retention.bytes local.retention.ms max.compaction.lag.ms max.message.bytes message.timestamp.after.max.ms
		message.timestamp.before.max.ms message.timestamp.type min.cleanable.dirty.ratio min.compaction.lag.ms min.insync.replicas preallocate
		remote.storage.enable retention.bytes retention.ms segment.bytes segment.index.bytes segment.jitter.ms segment.ms
		unclean.leader.election.enable nonsense`) {
		t.check("default of "+name, 4, describeConfigs(kind, topic, name))
	}
	// Each value is given at creation, and then read back.
	for i, config := range strings.Fields(`cleanup.policy=compact cleanup.policy=delete,compact cleanup.policy=compact,delete cleanup.policy= cleanup.policy=Compact
		cleanup.policy=none retention.ms=-1 retention.ms=-2 retention.ms=0 retention.ms=31536000000 retention.ms=9223372036854775807 retention.ms=1d
		retention.ms retention.bytes=-1 retention.bytes=-2 retention.bytes=0 segment.bytes=1024 segment.bytes=1073741824 segment.ms=100
		segment.ms=0 segment.ms=9223372036854775807 max.message.bytes=0 max.message.bytes=1048588 max.message.bytes=10485760
		max.message.bytes=20971520 max.message.bytes=52428800 max.message.bytes=2147483647 delete.retention.ms=0 delete.retention.ms=-1
		delete.retention.ms=9223372036854775807 min.compaction.lag.ms=1000 max.compaction.lag.ms=1000 max.compaction.lag.ms=0
		min.insync.replicas=3 min.insync.replicas=0 min.cleanable.dirty.ratio=0.01 min.cleanable.dirty.ratio=7 compression.type=lz4
		compression.type=brotli message.timestamp.type=LogAppendTime message.timestamp.type=other remote.storage.enable=true
		local.retention.ms=1000 unclean.leader.election.enable=true message.format.version=2.8-IV1 nonsense=1`) {
		name := fmt.Sprint(t.prefix, "config", i)
		code := t.send(4, createTopics(newTopic(name, 1, config))).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode
		outcome := errorName(code)
		if code == 0 {
			key, _ := splitConfig(config)
			outcome = t.config(name, key)
		}
		t.note("create with "+config, outcome)
	}
	const set, del, add, sub = 0, 1, 2, 3
	alter := func(name string, op kmsg.IncrementalAlterConfigOp, configs ...string) {
		t.check(name, 1, alterConfig(topic, op, configs...))
		time.Sleep(500 * time.Millisecond) // Kafka applies changes after it responds
		key, _ := splitConfig(configs[0])
		t.note(name+", result", t.config(topic, key))
	}
	alter("set", set, "retention.ms=5000000")
	t.check("synonyms", 4, with(describeConfigs(kind, topic, "retention.ms"), func(r *kmsg.DescribeConfigsRequest) { r.IncludeSynonyms = true }))
	alter("set twice", set, "retention.ms=1000000", "retention.ms=2000000")
	alter("set one good, one bad", set, "retention.ms=3000000", "segment.ms=x")
	alter("set null", set, "retention.ms")
	alter("append to a number", add, "retention.ms=1")
	alter("delete", del, "retention.ms")
	alter("append", add, "cleanup.policy=compact")
	alter("subtract", sub, "cleanup.policy=delete")
	alter("subtract the last", sub, "cleanup.policy=compact")
	t.check("delete unknown config", 1, alterConfig(topic, del, "nonsense"))
	t.check("alter unknown topic", 1, alterConfig("missing", set, "retention.ms=1"))
	t.check("alter validate only", 1, with(alterConfig(topic, set, "segment.ms=77000"), func(r *kmsg.IncrementalAlterConfigsRequest) { r.ValidateOnly = true }))
	t.check("replace all", 2, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{
		{ResourceType: kind, ResourceName: topic, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.bytes", Value: new("9000000")}}},
	}})
	time.Sleep(500 * time.Millisecond)
	t.note("replace all, result", t.config(topic, "cleanup.policy")+" "+t.config(topic, "retention.bytes"))
	t.check("describe unknown topic", 4, describeConfigs(kind, "missing"))
	t.check("describe bad name", 4, describeConfigs(kind, "a b"))
	t.check("describe other broker", 4, describeConfigs(kmsg.ConfigResourceTypeBroker, "77"))
	self := fmt.Sprint(t.send(9, metadata()).(*kmsg.MetadataResponse).Brokers[0].NodeID)
	for _, name := range strings.Fields(`auto.create.topics.enable default.replication.factor delete.topic.enable log.retention.ms log.retention.hours
		message.max.bytes min.insync.replicas num.partitions offsets.retention.minutes group.max.session.timeout.ms listeners log.dirs`) {
		resp := t.send(4, describeConfigs(kmsg.ConfigResourceTypeBroker, self, name)).(*kmsg.DescribeConfigsResponse)
		t.note("broker has "+name, len(resp.Resources[0].Configs))
	}
}

// config returns the value and source of a topic's config.
func (t *target) config(topic, name string) (text string) {
	until(time.Minute, func() bool {
		r := t.send(4, describeConfigs(kmsg.ConfigResourceTypeTopic, topic, name)).(*kmsg.DescribeConfigsResponse).Resources[0]
		for _, c := range r.Configs {
			text = fmt.Sprintf("%q %s", *c.Value, c.Source)
		}
		return r.ErrorCode == 0
	})
	return text
}
