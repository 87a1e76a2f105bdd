package kafka

import (
	"context"
	"errors"
	"reflect"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func describeShareOffsets(ctx context.Context, c *call, req *kmsg.DescribeShareGroupOffsetsRequest) kmsg.Response {
	resp, size := kmsg.NewPtrDescribeShareGroupOffsetsResponse(), 0
	for _, in := range req.Groups {
		out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: in.GroupID}
		err := errResponseFull
		if size < maxGroupsBytes {
			out.Topics, err = shareGroupOffsets(ctx, c, in)
		}
		out.ErrorCode, out.ErrorMessage = shareGroupErrors.describe(err)
		size += encodedSize(reflect.ValueOf(out))
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

// shareGroupOffsets reports the offset -1 for a group, topic or partition that does not exist, as Kafka does.
func shareGroupOffsets(ctx context.Context, c *call, in kmsg.DescribeShareGroupOffsetsRequestGroup) (topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic, _ error) {
	status, err := c.cfg.Core.Queues.DescribeQueue(ctx, c.caller, in.GroupID)
	if errors.Is(err, topology.ErrInvalid) {
		return nil, withCode(kerr.InvalidGroupID, err)
	} else if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		return nil, err
	}
	known, wanted := map[core.PartitionOffset]*topology.QueuePartition{}, in.Topics
	for i, p := range status.Partitions {
		known[core.PartitionOffset{Topic: p.Topic, Partition: p.Partition}] = &status.Partitions[i]
		if in.Topics != nil {
			continue
		} else if i == 0 || status.Partitions[i-1].Topic != p.Topic {
			wanted = append(wanted, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: p.Topic})
		}
		last := &wanted[len(wanted)-1]
		last.Partitions = append(last.Partitions, int32(p.Partition))
	}
	for _, t := range wanted {
		topic, err := c.findExistingTopic(ctx, t.Topic)
		out := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: t.Topic, TopicID: topic.ID}
		for _, index := range t.Partitions {
			result := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: index, StartOffset: -1, Lag: -1}
			if p := known[core.PartitionOffset{Topic: t.Topic, Partition: topology.Partition(index)}]; p != nil {
				result.StartOffset, result.Lag = int64(p.Start), p.Backlog+p.Delayed
			} else if commonErrors.code(err) == kerr.TopicAuthorizationFailed.Code {
				result.ErrorCode, result.ErrorMessage = commonErrors.describe(err)
			}
			out.Partitions = append(out.Partitions, result)
		}
		topics = append(topics, out)
	}
	return topics, nil
}

func alterShareOffsets(ctx context.Context, c *call, req *kmsg.AlterShareGroupOffsetsRequest) kmsg.Response {
	var offsets []core.KafkaOffset
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets = append(offsets, core.KafkaOffset{Topic: t.Topic, Partition: topology.Partition(p.Partition), Offset: topology.Offset(p.StartOffset)})
		}
	}
	err := c.cfg.Core.ShareGroups.AlterOffsets(ctx, c.caller, req.GroupID, offsets)
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	if resp.ErrorCode, resp.ErrorMessage = shareGroupErrors.describe(err); err != nil {
		return resp
	}
	for _, t := range req.Topics {
		out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic, TopicID: findTopicID(ctx, c, t.Topic)}
		for _, p := range t.Partitions {
			result := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition}
			result.ErrorCode, result.ErrorMessage = commonErrors.describe(offsets[0].Err)
			out.Partitions, offsets = append(out.Partitions, result), offsets[1:]
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func deleteShareOffsets(ctx context.Context, c *call, req *kmsg.DeleteShareGroupOffsetsRequest) kmsg.Response {
	var topics []core.KafkaOffset
	for _, t := range req.Topics {
		topics = append(topics, core.KafkaOffset{Topic: t.Topic})
	}
	err := c.cfg.Core.ShareGroups.DeleteOffsets(ctx, c.caller, req.GroupID, topics)
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	if resp.ErrorCode, resp.ErrorMessage = shareGroupErrors.describe(err); err != nil {
		return resp
	}
	for _, t := range topics {
		out := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic}
		if out.ErrorCode, out.ErrorMessage = commonErrors.describe(t.Err); t.Err == nil {
			out.TopicID = findTopicID(ctx, c, t.Topic)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// findTopicID returns uuid.Nil for a topic that the caller cannot find.
func findTopicID(ctx context.Context, c *call, name string) uuid.UUID {
	t, _ := c.findExistingTopic(ctx, name)
	return t.ID
}
