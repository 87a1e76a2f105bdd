package kafka

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func deleteRecords(ctx context.Context, c *call, req *kmsg.DeleteRecordsRequest) kmsg.Response {
	timeout := time.Duration(req.TimeoutMillis) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, min(max(timeout, time.Second), time.Minute))
	defer cancel()
	resp := kmsg.NewPtrDeleteRecordsResponse()
	for _, t := range req.Topics {
		topic := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			start, err := c.cfg.Core.Logs.DeleteRecords(ctx, c.caller, partitionRef(t.Topic, p.Partition, core.NoEpoch), topology.Offset(p.Offset))
			topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsResponseTopicPartition{
				Partition: p.Partition, ErrorCode: logErrorCode(err), LowWatermark: int64(start),
			})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
