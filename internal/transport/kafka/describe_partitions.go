package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxPagePartitions is the default of Kafka's max.request.partition.size.limit.
const maxPagePartitions = 2000

// describeTopicPartitions returns one page of Metadata, ordered by topic name (KIP-966).
func describeTopicPartitions(ctx context.Context, c *call, req *kmsg.DescribeTopicPartitionsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeTopicPartitionsResponse()
	from := cmp.Or(req.Cursor, &kmsg.DescribeTopicPartitionsRequestCursor{})
	lookup := &kmsg.MetadataRequest{Version: 12}
	hasCursorTopic := req.Cursor == nil || len(req.Topics) == 0
	for _, t := range req.Topics {
		hasCursorTopic = hasCursorTopic || t.Topic == from.Topic
		if t.Topic >= from.Topic {
			lookup.Topics = append(lookup.Topics, kmsg.MetadataRequestTopic{Topic: &t.Topic})
		}
	}
	if !hasCursorTopic || from.Partition < 0 {
		for _, t := range req.Topics {
			topic := kmsg.NewDescribeTopicPartitionsResponseTopic()
			topic.Topic, topic.ErrorCode = &t.Topic, kerr.InvalidRequest.Code
			resp.Topics = append(resp.Topics, topic)
		}
		return resp
	}
	all, ok := serveMetadata(ctx, c, lookup).(*metadataResponse)
	if !ok {
		return nil
	}
	slices.SortFunc(all.topics, func(a, b *resolvedTopic) int { return cmp.Compare(a.Name, b.Name) })
	left := min(max(req.ResponsePartitionLimit, 1), maxPagePartitions)
	for _, t := range all.topics {
		if t.Name < from.Topic {
			continue
		}
		if left == 0 {
			resp.NextCursor = cmp.Or(resp.NextCursor, &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: t.Name})
			break
		}
		topic := kmsg.DescribeTopicPartitionsResponseTopic{
			ErrorCode: t.errorCode(), Topic: &t.Name, TopicID: t.ID,
			IsInternal: t.isInternal(), AuthorizedOperations: t.operations,
		}
		if topic.ErrorCode != kerr.TopicAuthorizationFailed.Code {
			topic.AuthorizedOperations = c.authorizedOperations(core.ResourceTopic, t.Name)
		}
		var i int32
		if t.Name == from.Topic {
			i = from.Partition
		}
		for ; int(i) < t.Partitions && left > 0; i, left = i+1, left-1 {
			p := all.partition(&t.Topic, topology.Partition(i))
			topic.Partitions = append(topic.Partitions, kmsg.DescribeTopicPartitionsResponseTopicPartition{
				Partition: i, LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, OfflineReplicas: p.OfflineReplicas,
				EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{}, // Java's client fails on null
			})
		}
		if int(i) < t.Partitions {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: t.Name, Partition: i}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
