package kafka

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func offsetForLeaderEpoch(ctx context.Context, c *call, req *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	deadline := time.Now().Add(leaderWait)
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, t := range req.Topics {
		topic := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			epoch := p.LeaderEpoch
			end, err := awaitLeader(ctx, deadline, func() (topology.Offset, error) {
				return c.cfg.Core.Logs.EpochEnd(ctx, c.caller, partitionRef(t.Topic, p.Partition, p.CurrentLeaderEpoch), epoch)
			})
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
