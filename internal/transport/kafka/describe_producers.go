package kafka

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeProducers lists each partition once, so that max-producers bounds the response (KIP-664).
func describeProducers(ctx context.Context, c *call, req *kmsg.DescribeProducersRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeProducersResponse()
	repeated := seenBefore[core.PartitionRef]()
	for _, t := range req.Topics {
		topic := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		_, topicErr := c.findTopic(ctx, t.Topic)
		for _, index := range t.Partitions {
			ref := partitionRef(t.Topic, index, core.NoEpoch)
			if repeated(ref) {
				continue
			}
			var producers []core.ActiveProducer
			err := topicErr
			if err == nil && !topology.IsInternalTopic(t.Topic) { // no client writes to __consumer_offsets
				producers, err = c.cfg.Core.Appender.ActiveProducers(ctx, c.caller, t.Topic, ref.Partition)
			}
			p := kmsg.DescribeProducersResponseTopicPartition{Partition: index, ErrorCode: logErrorCode(err)}
			for _, pr := range producers {
				p.ActiveProducers = append(p.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					ProducerID: pr.ID, ProducerEpoch: int32(pr.Epoch), LastSequence: pr.LastSequence, LastTimestamp: pr.AppendTime,
					CoordinatorEpoch: -1, CurrentTxnStartOffset: int64(pr.TxnStart),
				})
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
