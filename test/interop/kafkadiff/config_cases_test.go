//go:build kafka

package kafkadiff

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// configRuleCases covers the ranges of all topic configs, and the other config resources.
func configRuleCases(t *target) {
	for i, configs := range strings.Fields(`segment.bytes=1048576 segment.bytes=1048575 segment.bytes=2147483648 segment.jitter.ms=-1 segment.index.bytes=3
		flush.messages=0 flush.messages=1 flush.ms=-1 flush.ms=0 index.interval.bytes=-1 file.delete.delay.ms=-1 max.message.bytes=-1
		max.decompressed.message.bytes=0 max.decompressed.message.bytes=2147483639 max.decompressed.message.bytes=2147483640
		min.compaction.lag.ms=-1 min.compaction.lag.ms=9;max.compaction.lag.ms=8 min.compaction.lag.ms=9;max.compaction.lag.ms=9
		min.cleanable.dirty.ratio=-0.1 min.cleanable.dirty.ratio=1.0 cleanup.policy=compact, compression.type=LZ4 compression.type=uncompressed
		compression.gzip.level=0 compression.gzip.level=-1 compression.gzip.level=10 compression.lz4.level=18 compression.zstd.level=-5
		compression.zstd.level=23 preallocate=1 message.timestamp.type=createtime message.timestamp.before.max.ms=-1
		message.timestamp.after.max.ms=0 leader.replication.throttled.replicas=* leader.replication.throttled.replicas=0:1,1:1
		follower.replication.throttled.replicas=0 local.retention.ms=-3 local.retention.bytes=-2 remote.copy.lag.ms=-2 remote.copy.lag.bytes=5
		remote.storage.enable=false errors.deadletterqueue.group.enable=true retension.ms=1 log.retention.ms=1 dummy.doesntexist=1`) {
		name, list := fmt.Sprint(t.prefix, "range", i), strings.Split(configs, ";")
		code := t.send(4, createTopics(newTopic(name, 1, list...))).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode
		outcome := errorName(code)
		if key, _ := splitConfig(list[0]); code == 0 {
			outcome = t.config(name, key)
		}
		t.note("create with "+configs, outcome)
	}

	topic := t.topic("strict", 1, "min.insync.replicas=3")
	t.check("min.insync.replicas above the replica count", 9, produce(topic, 0, t.batch(0, nil, record("a", "1"))))
	kept := t.topic("kept", 1, "cleanup.policy=")
	t.write(kept, 0, record("a", "1"))
	t.check("DeleteRecords without a cleanup policy", 2, deleteRecords(kept, 0, 1))

	describe := func(kind kmsg.ConfigResourceType, name string) kmsg.DescribeConfigsResponseResource {
		req := with(describeConfigs(kind, name), func(r *kmsg.DescribeConfigsRequest) { r.IncludeDocumentation = true })
		return t.send(4, req).(*kmsg.DescribeConfigsResponse).Resources[0]
	}
	for _, c := range describe(kmsg.ConfigResourceTypeTopic, topic).Configs {
		if c.Name != "partitioner" { // Skein's own
			t.note("type of "+c.Name, fmt.Sprint(c.ConfigType, ", documented: ", c.Documentation != nil))
		}
	}
	self := fmt.Sprint(t.send(9, metadata()).(*kmsg.MetadataResponse).Brokers[0].NodeID)
	t.note("describe loggers", errorName(describe(kmsg.ConfigResourceTypeBrokerLogger, self).ErrorCode))
	t.note("describe a group", errorName(describe(kmsg.ConfigResourceTypeGroupConfig, "g").ErrorCode))
	t.note("describe client metrics", errorName(describe(kmsg.ConfigResourceTypeClientMetrics, "m").ErrorCode))
	t.note("cluster-wide defaults", len(describe(kmsg.ConfigResourceTypeBroker, "").Configs))

	t.check("list client metrics", 0, &kmsg.ListConfigResourcesRequest{})
	t.check("list an unknown type", 1, &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{1}})
	for name, types := range map[string][]int8{"all": nil, "topics": {2}, "brokers and loggers": {4, 8}} {
		var found []int8
		for _, r := range t.send(1, &kmsg.ListConfigResourcesRequest{ResourceTypes: types}).(*kmsg.ListConfigResourcesResponse).ConfigResources {
			if r.Name == topic || r.Name == self {
				found = append(found, r.Type)
			}
		}
		slices.Sort(found)
		t.note("list "+name, found)
	}
}
