//go:build cluster

package kafkaproto

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

const zonedPartitions = 12

func zoneOf(broker int) string { return fmt.Sprint("zone-", broker%3) }

// zonedConsumer reads all partitions with client.rack set.
type zonedConsumer struct {
	zone         string
	local, total atomic.Int64 // bytes

	mu     sync.Mutex
	values [zonedPartitions][]string // by offset
}

func (z *zonedConsumer) OnFetchBatchRead(from kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	if z.total.Add(int64(m.CompressedBytes)); zoneOf(int(from.NodeID)) == z.zone {
		z.local.Add(int64(m.CompressedBytes))
	}
}

func (z *zonedConsumer) run(ctx context.Context, t *testing.T, cl *kgo.Client) {
	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		fetches.EachError(func(_ string, p int32, err error) { t.Errorf("%s, partition %d: %v", z.zone, p, err) })
		z.mu.Lock()
		for _, r := range fetches.Records() {
			if next := len(z.values[r.Partition]); r.Offset != int64(next) {
				t.Errorf("%s, partition %d: got offset %d, want %d", z.zone, r.Partition, r.Offset, next)
			}
			z.values[r.Partition] = append(z.values[r.Partition], string(r.Value))
		}
		z.mu.Unlock()
	}
}

// has reports whether z has reached all of the acknowledged records, and checks their values.
func (z *zonedConsumer) has(t *testing.T, acked []*kgo.Record) bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	for _, r := range acked {
		values := z.values[r.Partition]
		if int(r.Offset) >= len(values) {
			return false
		} else if values[r.Offset] != string(r.Value) {
			t.Fatalf("%s, partition %d, offset %d: the value is not the acknowledged one", z.zone, r.Partition, r.Offset)
		}
	}
	return true
}

func TestConsumersReadFromTheirZone(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{
		Most: 4, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092", "SKEIN_RETURN_DELAY": "500ms"},
		Prepare: func(i int, o *harness.Options) { o.Env["SKEIN_ZONE"] = zoneOf(i) },
	})
	c.WaitWhole(t, time.Minute)
	c.Broker(0).CreateTopic(t, "t", zonedPartitions, "")
	clients := &fetchedLog{Cluster: c, t: t}
	producer := clients.client(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()

	var consumers []*zonedConsumer
	for i := range 3 {
		z := &zonedConsumer{zone: zoneOf(i)}
		cl := clients.client(kgo.ConsumeTopics("t"), kgo.Rack(z.zone), kgo.WithHooks(z), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
		consumers = append(consumers, z)
		running.Go(func() { z.run(ctx, t, cl) })
	}
	var mu sync.Mutex
	var acked []*kgo.Record
	running.Go(func() {
		for i, tick := 0, time.Tick(5*time.Millisecond); ctx.Err() == nil; i++ {
			<-tick
			producer.Produce(ctx, kgo.StringRecord(fmt.Sprintf("%0200d", i)), func(r *kgo.Record, err error) {
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					acked = append(acked, r)
				}
			})
		}
	})
	// acknowledged waits for n more records, and returns all so far.
	acknowledged := func(n int) (all []*kgo.Record) {
		goal := -1
		harness.Eventually(t, time.Minute, "acknowledgements", func() bool {
			mu.Lock()
			defer mu.Unlock()
			if all = acked; goal < 0 {
				goal = len(all) + n
			}
			return len(all) >= goal
		})
		return all
	}
	consume := func(n int) {
		all := acknowledged(n)
		harness.Eventually(t, time.Minute, "every consumer to have every record", func() bool {
			return !slices.ContainsFunc(consumers, func(z *zonedConsumer) bool { return !z.has(t, all) })
		})
	}
	bytesRead := func() (local, total int64) {
		for _, z := range consumers {
			local, total = local+z.local.Load(), total+z.total.Load()
		}
		return local, total
	}

	// A zone without a live replica cannot serve its consumers, so the share is required after each event.
	for _, event := range []struct {
		name string
		run  func()
	}{
		{"the start", func() {}},
		{"a kill", func() { c.Kill(0); acknowledged(200); c.Start(t, 0) }},
		{"a wiped disk", func() { c.Kill(1); c.Wipe(t, 1); acknowledged(200); c.Start(t, 1) }},
		{"scaling up", func() { c.Resize(t, 4, time.Minute) }},
		{"scaling down", func() { c.Resize(t, 3, time.Minute) }},
	} {
		event.run()
		c.WaitWhole(t, 2*time.Minute)
		consume(200)
		localBefore, totalBefore := bytesRead()
		consume(500)
		local, total := bytesRead()
		share := 100 * float64(local-localBefore) / float64(total-totalBefore)
		t.Logf("after %s: %.1f%% of the bytes came from the consumer's zone; %.1f%% since the start", event.name, share, 100*float64(local)/float64(total))
		if share < 95 {
			t.Errorf("after %s, the share is below 95%%", event.name)
		}
	}
}
