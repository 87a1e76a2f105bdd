//go:build cluster

package ceiling

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"hash/crc32"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	topic       = "load"
	recordBytes = 1024
)

// load is idempotent Kafka producers. Each has one request in flight, with an uncompressed batch for
// every partition that its broker leads.
type load struct {
	partitions   int
	producers    int // for each broker
	batchRecords int
	interval     time.Duration // between the requests of a producer; 0 for no pause
}

// start runs the producers of the given leaders until the test ends. Leaders must not change.
func (l load) start(t *testing.T, c *nodetest.Cluster, leaders ...int32) {
	ctx := t.Context()
	var running sync.WaitGroup
	for _, leader := range leaders {
		for i := range l.producers {
			client := c.Kafka()
			running.Go(func() {
				time.Sleep(l.interval * time.Duration(i) / time.Duration(l.producers))
				if err := l.produce(ctx, client, leader); ctx.Err() == nil {
					t.Errorf("produce to broker %d: %v", leader, err)
				}
			})
		}
	}
	t.Cleanup(running.Wait)
}

func (l load) produce(ctx context.Context, client *kgo.Client, leader int32) error {
	lookup := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(topic)}}}
	metadata, err := lookup.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	producer, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, client)
	if err != nil {
		return err
	}
	batch := l.newBatch(producer)
	batches := kmsg.ProduceRequestTopic{Topic: topic, TopicID: metadata.Topics[0].TopicID}
	for _, p := range metadata.Topics[0].Partitions {
		if p.Leader == leader {
			batches.Partitions = append(batches.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: batch})
		}
	}
	due := time.Now()
	for sequence := 0; ; sequence += l.batchRecords {
		setSequence(batch, sequence)
		if err := send(ctx, client.Broker(int(leader)), batches); err != nil {
			return err
		}
		due = due.Add(l.interval)
		time.Sleep(time.Until(due))
	}
}

// send repeats a request until all of its batches are stored.
func send(ctx context.Context, leader *kgo.Broker, batches kmsg.ProduceRequestTopic) error {
	for {
		request := kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{batches}}
		response, err := request.RequestWith(ctx, leader)
		if err != nil {
			return err
		}
		for _, p := range response.Topics[0].Partitions {
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
		if !kerr.IsRetriable(err) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (l load) newBatch(producer *kmsg.InitProducerIDResponse) []byte {
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		Magic: 2, NumRecords: int32(l.batchRecords), LastOffsetDelta: int32(l.batchRecords - 1),
		FirstTimestamp: now, MaxTimestamp: now, ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch,
	}
	for i := range l.batchRecords {
		record := kmsg.Record{OffsetDelta: int32(i), Value: bytes.Repeat([]byte{'x'}, recordBytes)}
		record.Length = int32(len(record.AppendTo(nil)) - 1) // without the byte of a length of 0
		batch.Records = record.AppendTo(batch.Records)
	}
	batch.Length = int32(len(batch.AppendTo(nil)) - lengthEnd)
	return batch.AppendTo(nil)
}

// Positions in a record batch.
const (
	lengthEnd    = 12
	crcAt        = 17
	attributesAt = 21
	sequenceAt   = 53
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func setSequence(batch []byte, sequence int) {
	binary.BigEndian.PutUint32(batch[sequenceAt:], uint32(sequence))
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[attributesAt:], castagnoli))
}
