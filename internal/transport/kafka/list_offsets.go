package kafka

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// listOffsetsTimeout limits the lookups by time of one request. It is below the request timeouts of
// clients, whose retry continues where the lookup stopped.
const listOffsetsTimeout = 8 * time.Second

func (a logAPI) listOffsets(ctx context.Context, c *call, req *kmsg.ListOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, listOffsetsTimeout)
	defer cancel()
	received := time.Now()
	deadline := received.Add(leaderWait)
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, t := range req.Topics {
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			ref := partitionRef(t.Topic, p.Partition, p.CurrentLeaderEpoch)
			ref.Received = received
			found, err := awaitLeader(ctx, deadline, func() (core.FoundOffset, error) {
				return a.cfg.Core.Logs.FindOffset(ctx, c.caller, ref, p.Timestamp)
			})
			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsResponseTopicPartition{
				Partition: p.Partition, ErrorCode: logErrorCode(err),
				Offset: int64(found.Offset), Timestamp: found.Timestamp, LeaderEpoch: found.LeaderEpoch,
			})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
