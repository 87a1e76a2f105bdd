package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Before version 12 the leader verifies the partition, and sequences continue across markers.
func TestTransactionalProduceIsVerified(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	cl := newClient(t, b, kgo.MaxVersions(kversion.V3_4_0()))
	var producer *kmsg.InitProducerIDResponse
	nodetest.Await(t, "the coordinator serves", func() bool {
		producer = request[*kmsg.InitProducerIDResponse](t, cl, &kmsg.InitProducerIDRequest{TransactionalID: new("x"), TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1})
		return producer.ErrorCode == 0
	})
	id, epoch := producer.ProducerID, producer.ProducerEpoch
	produce := func(name string, sequence int32, offset int64, want error) {
		t.Helper()
		batch := batchFrom(id, epoch, sequence, recordbatch.Record{})
		batch[22] = 0x10
		recordbatch.SetProducer(batch, id, epoch, sequence) // repairs the checksum
		got := request[*kmsg.ProduceResponse](t, cl, &kmsg.ProduceRequest{TransactionID: &name, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
		}}).Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(got.ErrorCode); err != want || got.BaseOffset != offset {
			t.Fatalf("sequence %d as %q: offset %d, %v; want %d, %v", sequence, name, got.BaseOffset, err, offset, want)
		}
	}
	add := func() {
		nodetest.Await(t, "the partition is added", func() bool {
			return request[*kmsg.AddPartitionsToTxnResponse](t, cl, &kmsg.AddPartitionsToTxnRequest{
				TransactionalID: "x", ProducerID: id, ProducerEpoch: epoch, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}},
			}).Topics[0].Partitions[0].ErrorCode == 0
		})
	}
	txnStart := func() int64 {
		return request[*kmsg.DescribeProducersResponse](t, cl, &kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}},
		}).Topics[0].Partitions[0].ActiveProducers[0].CurrentTxnStartOffset
	}

	produce("x", 0, -1, kerr.InvalidTxnState)
	add()
	produce("x", 0, 0, nil)
	produce("x", 0, 0, nil)
	produce("other", 1, -1, kerr.InvalidProducerIDMapping)
	produce("", 1, -1, kerr.TransactionalIDAuthorizationFailed)
	request[*kmsg.EndTxnResponse](t, cl, &kmsg.EndTxnRequest{TransactionalID: "x", ProducerID: id, ProducerEpoch: epoch, Commit: true})
	nodetest.Await(t, "the marker is written", func() bool { return txnStart() == -1 })
	add()
	produce("x", 1, 2, nil)
	if got := txnStart(); got != 2 {
		t.Errorf("the open transaction starts at %d", got)
	}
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
