package kafka

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (a logAPI) offsetForLeaderEpoch(ctx context.Context, c *call, req *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, t := range req.Topics {
		topic := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			epoch := p.LeaderEpoch
			end, err := a.cfg.Core.Logs.EpochEnd(ctx, c.caller, partitionRef(t.Topic, p.Partition, p.CurrentLeaderEpoch), epoch)
			if end < 0 {
				epoch = core.NoEpoch
			}
			topic.Partitions = append(topic.Partitions, kmsg.OffsetForLeaderEpochResponseTopicPartition{
				Partition: p.Partition, ErrorCode: logErrorCode(err), LeaderEpoch: epoch, EndOffset: int64(end),
			})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
