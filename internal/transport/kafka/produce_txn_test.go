//go:build integration

package kafka_test

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// classicProducer has the transactional id "x", and writes to topic "t" with the requests before KIP-890.
type classicProducer struct {
	t       *testing.T
	options []kgo.Opt
	client  *kgo.Client
	id      int64
	epoch   int16
}

func newClassicProducer(t *testing.T, b *nodetest.Broker, options ...kgo.Opt) *classicProducer {
	p := &classicProducer{t: t, options: append(options, kgo.MaxVersions(kversion.V3_4_0()))}
	p.connect(b)
	nodetest.Await(t, "the coordinator serves", func() bool {
		resp := request[*kmsg.InitProducerIDResponse](t, p.client, &kmsg.InitProducerIDRequest{
			TransactionalID: new("x"), TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1,
		})
		p.id = resp.ProducerID
		p.epoch = resp.ProducerEpoch
		return resp.ErrorCode == 0
	})
	return p
}

func (p *classicProducer) connect(b *nodetest.Broker) {
	p.client = newClient(p.t, b, p.options...)
}

func (p *classicProducer) addPartition() {
	nodetest.Await(p.t, "the partition is added", func() bool {
		return request[*kmsg.AddPartitionsToTxnResponse](p.t, p.client, &kmsg.AddPartitionsToTxnRequest{
			TransactionalID: "x", ProducerID: p.id, ProducerEpoch: p.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}},
		}).Topics[0].Partitions[0].ErrorCode == 0
	})
}

// produce sends a batch under a transactional id, and checks the first result that is not retriable.
func (p *classicProducer) produce(name string, sequence int32, offset int64, want error) {
	p.t.Helper()
	batch := batchFrom(p.id, p.epoch, sequence, recordbatch.Record{})
	batch[22] = 0x10
	recordbatch.SetProducer(batch, p.id, p.epoch, sequence) // repairs the checksum
	var got kmsg.ProduceResponseTopicPartition
	nodetest.Await(p.t, "the partition serves", func() bool {
		got = request[*kmsg.ProduceResponse](p.t, p.client, &kmsg.ProduceRequest{TransactionID: &name, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
		}}).Topics[0].Partitions[0]
		return !kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode))
	})
	if err := kerr.ErrorForCode(got.ErrorCode); err != want || got.BaseOffset != offset {
		p.t.Fatalf("sequence %d as %q: offset %d, %v; want %d, %v", sequence, name, got.BaseOffset, err, offset, want)
	}
}

func (p *classicProducer) end(commit bool) {
	request[*kmsg.EndTxnResponse](p.t, p.client, &kmsg.EndTxnRequest{TransactionalID: "x", ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit})
	nodetest.Await(p.t, "the marker is written", func() bool { return p.transactionStart() == -1 })
}

func (p *classicProducer) transactionStart() int64 {
	return request[*kmsg.DescribeProducersResponse](p.t, p.client, &kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}},
	}).Topics[0].Partitions[0].ActiveProducers[0].CurrentTxnStartOffset
}

// Before version 12 the leader verifies the partition, and sequences continue across markers.
func TestTransactionalProduceIsVerified(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	p := newClassicProducer(t, b)
	p.produce("x", 0, -1, kerr.InvalidTxnState)
	p.addPartition()
	p.produce("x", 0, 0, nil)
	p.produce("x", 0, 0, nil)
	p.produce("other", 1, -1, kerr.InvalidProducerIDMapping)
	p.produce("", 1, -1, kerr.TransactionalIDAuthorizationFailed)
	p.end(true)
	p.addPartition()
	p.produce("x", 1, 2, nil)
	if got := p.transactionStart(); got != 2 {
		t.Errorf("the open transaction starts at %d", got)
	}
}

// librdkafka uses a sequence again if it aborts while that batch waits for a retry.
func TestX2BatchIsNoDuplicateOfAnEarlierTransaction(t *testing.T) {
	t.Parallel()
	dir := "--data-dir=" + t.TempDir()
	b := nodetest.Start(t, dir)
	b.Create("t", 1)
	p := newClassicProducer(t, b)
	p.addPartition()
	p.produce("x", 0, 0, nil)
	p.end(false)

	p.addPartition()
	p.produce("x", 0, -1, kerr.InvalidProducerIDMapping)
	p.produce("x", 1, 2, nil)
	p.produce("x", 0, -1, kerr.InvalidProducerIDMapping)
	p.produce("x", 1, 2, nil)

	b.Stop()
	p.connect(nodetest.Start(t, dir))
	p.produce("x", 0, -1, kerr.InvalidProducerIDMapping)
	p.produce("x", 1, 2, nil)
}

// After the restart, only the snapshot of producers knows the batch. Its transaction is still open.
func TestX2DuplicateOfADeletedBatchIsAcknowledged(t *testing.T) {
	integration.Test(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		c.Broker(0).Create("t", 1)
		p := newClassicProducer(t, c.Broker(0), kgo.Dialer(c.Dial))
		p.addPartition()
		p.produce("x", 0, 0, nil)
		for range 18 { // a snapshot is due after 16 MiB
			c.Broker(0).Add("t", 0, noiseRecords(1_000_000)...)
		}
		time.Sleep(time.Second)
		if got := deleteBefore(t, p.client, "t", -1); got.LowWatermark != 19 {
			t.Fatalf("the deletion returned %+v", got)
		}

		c.Stop(0)
		c.Start(0)
		c.AwaitReady()
		p.connect(c.Broker(0))
		p.produce("x", 0, 0, nil)
	})
}

func TestX3MarkersUseTheDiskReserve(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--reserve-bytes=1000000000000000") // more than any disk has
	b.Create("t", 1)
	cl := newClient(t, b, kgo.MaxVersions(kversion.V3_4_0()))
	got := request[*kmsg.ProduceResponse](t, cl, &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batchFrom(-1, -1, -1, recordbatch.Record{})}}},
	}}).Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(got.ErrorCode); err != kerr.KafkaStorageError {
		t.Fatalf("produce to a full disk: %v", err)
	}
	b.Begin("x", "t")
	if _, err := b.Core.Transactions.Abort(t.Context(), core.Caller{}, "x"); err != nil {
		t.Fatal(err)
	}
	nodetest.Await(t, "the marker is written", func() bool {
		ends, err := kadm.NewClient(cl).ListCommittedOffsets(t.Context(), "t")
		return err == nil && ends["t"][0].Offset == 1
	})
}
