//go:build cluster

package kafkaproto

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const produceTimeout = time.Minute

// startProducer starts three brokers with the topic "t", and an idempotent producer that fails on
// any sequence error.
func startProducer(t *testing.T, partitions int, opts ...kgo.Opt) (*harness.Cluster, *kgo.Client) {
	t.Helper()
	c := harness.StartCluster(t, harness.ClusterOptions{Most: 5, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092"}})
	c.Broker(0).CreateTopic(t, "t", partitions, "")
	cl, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(c.Hosts[:3]...), kgo.DefaultProduceTopic("t"), kgo.StopProducerOnDataLossDetected(),
		kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return c, cl
}

// Record n of each partition must be acknowledged and stored at offset n.
func TestIdempotentProducerThroughFaults(t *testing.T) {
	t.Parallel()
	const partitions, burst = 12, 20 // a burst is five batches per partition
	c, cl := startProducer(t, partitions, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(1024))
	value := func(n int) string { return fmt.Sprintf(`"%0200d"`, n) }

	ctx, stop := context.WithCancel(t.Context())
	progress, sent := make(chan struct{}), 0
	var producer sync.WaitGroup
	t.Cleanup(func() { cl.Close(); producer.Wait() })
	producer.Go(func() {
		defer close(progress)
		for ; ctx.Err() == nil; sent += burst {
			var records []*kgo.Record
			for i := range partitions * burst {
				records = append(records, &kgo.Record{Partition: int32(i % partitions), Value: []byte(value(sent + i/partitions))})
			}
			for _, r := range cl.ProduceSync(t.Context(), records...) {
				if r.Err != nil || string(r.Record.Value) != value(int(r.Record.Offset)) {
					t.Errorf("partition %d: %s acknowledged at %d: %v", r.Record.Partition, r.Record.Value, r.Record.Offset, r.Err)
					return
				}
			}
			select {
			case progress <- struct{}{}:
			default:
			}
		}
	})
	awaitBursts := func() {
		for range 3 {
			select {
			case <-progress:
			case <-time.After(produceTimeout):
				t.Fatal("the producer makes no progress")
			}
		}
	}
	for _, step := range []func(){
		func() { c.Kill(1) },
		func() { c.Start(t, 1); c.WaitServing(t, produceTimeout) },
		func() { c.Kill(0, 1, 2); c.StartAll(t) },
		func() { c.Resize(t, 5, produceTimeout) },
		func() { c.Resize(t, 3, produceTimeout) },
		stop,
	} {
		awaitBursts()
		step()
	}
	awaitBursts()
	producer.Wait()

	c.WaitAlike(t, "t")
	for p, records := range c.Broker(0).ReadAll(t, "t", partitions) {
		if len(records) != sent {
			t.Errorf("partition %d has %d records, want %d", p, len(records), sent)
		}
		for n, r := range records {
			if string(r.Value) != value(n) {
				t.Fatalf("partition %d has %s at offset %d", p, r.Value, n)
			}
		}
	}
	t.Logf("%d records", sent*partitions)
}

// The original is deleted, so only a producer snapshot can identify the retry. That saves waiting
// until it is too old for a scan of the tail.
func TestLateRetryAfterRestart(t *testing.T) {
	t.Parallel()
	c, cl := startProducer(t, 1, kgo.ProducerBatchCompression(kgo.NoCompression()))
	var b recordbatch.Builder
	b.Reset(1)
	b.Append(&recordbatch.Record{Value: []byte("once")})
	batch := b.Seal(nil)
	recordbatch.SetProducer(batch, 7, 0, 0)
	send := func() (leader int) {
		t.Helper()
		harness.Eventually(t, produceTimeout, "a leader accepts the batch", func() bool {
			leader = (leader + 1) % 3
			req := kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
			resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[leader])
			if err != nil {
				return false
			}
			got := resp.Topics[0].Partitions[0]
			if err = kerr.ErrorForCode(got.ErrorCode); got.BaseOffset != 0 && !kerr.IsRetriable(err) {
				t.Fatalf("got offset %d, %v; want offset 0", got.BaseOffset, err)
			}
			return err == nil
		})
		return leader
	}
	send()
	filler := make([]byte, 900_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(filler)
	for range 50 {
		if err := cl.ProduceSync(t.Context(), kgo.SliceRecord(filler)).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	admin := kadm.NewClient(cl)
	deleted, err := admin.DeleteRecords(t.Context(), kadm.Offsets{"t": {0: {Topic: "t", At: 10}}})
	if err != nil || deleted["t"][0].LowWatermark != 10 {
		t.Fatalf("delete the original: %+v, %v", deleted, err)
	}
	c.Kill(0, 1, 2)
	c.StartAll(t)
	send()

	c.WaitWhole(t, produceTimeout)
	c.Kill(send())
	send()
}
