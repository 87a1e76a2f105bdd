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
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// zonedProducer counts the bytes that it sends to other zones, which no broker can know.
type zonedProducer struct {
	zone          string
	remote, total *atomic.Int64
}

func (z zonedProducer) OnProduceBatchWritten(to kgo.BrokerMetadata, _ string, _ int32, m kgo.ProduceBatchMetrics) {
	if z.total.Add(int64(m.CompressedBytes)); zoneOf(int(to.NodeID)) != z.zone {
		z.remote.Add(int64(m.CompressedBytes))
	}
}

func TestBytesAcrossZones(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{
		Size: 4, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092", "SKEIN_RETURN_DELAY": "500ms", "SKEIN_KEYLESS_ROUTING": "zone"},
		Prepare: func(i int, o *harness.Options) { o.Env["SKEIN_ZONE"] = zoneOf(i) },
	})
	c.WaitWhole(t, time.Minute)
	clients := &fetchedLog{Cluster: c, t: t}

	// measure has a producer and a consumer in each zone, and returns the bytes across zones per stored byte.
	measure := func(topic string, rack func(zone int) string) float64 {
		const records = 6000 // per producer
		c.Broker(0).CreateTopic(t, topic, zonedPartitions, "")
		counted := func() (sum float64) {
			for _, b := range c.Live() {
				sum += b.Metric(t, "skein_cross_zone_bytes_total")
			}
			return sum
		}
		before := counted()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var remote, total atomic.Int64
		var running sync.WaitGroup
		for zone := range 3 {
			producer := clients.client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
				kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.WithHooks(zonedProducer{zoneOf(zone), &remote, &total}))
			consumer := clients.client(kgo.ConsumeTopics(topic), kgo.Rack(rack(zone)))
			running.Go(func() {
				for range records / 600 {
					batch := make([]*kgo.Record, 600)
					for i := range batch {
						batch[i] = kgo.SliceRecord(make([]byte, 1024))
					}
					if err := producer.ProduceSync(ctx, batch...).FirstErr(); err != nil {
						t.Error(err)
					}
				}
			})
			running.Go(func() {
				for n := 0; n < 3*records && ctx.Err() == nil; {
					n += consumer.PollFetches(ctx).NumRecords()
				}
			})
		}
		if running.Wait(); ctx.Err() != nil {
			t.Fatalf("%s was not consumed in time", topic)
		}
		c.WaitAlike(t, topic)
		return (counted() - before + float64(remote.Load())) / float64(total.Load())
	}
	// 2/3 of the bytes go to a leader in another zone, and the leader sends all to two other zones.
	near := measure("near", zoneOf)
	if t.Logf("%.2f bytes cross zones per stored byte", near); near < 2.6 || near > 2.9 {
		t.Error("want 2.6 to 2.9")
	}
	if far := measure("far", func(int) string { return "elsewhere" }); far < 5.6 || far > 5.9 {
		t.Errorf("with three consumers outside the brokers' zones, got %.2f bytes per stored byte, want 5.6 to 5.9", far)
	}

	c.Broker(0).CreateTopic(t, "keyless", zonedPartitions, "")
	for i := range 3 * zonedPartitions {
		c.Broker(0).Must(t, 200, "POST", harness.AdminPort, "/v1/topic/keyless/messages", fmt.Sprint(i))
	}
	topics, err := kadm.NewClient(clients.client()).ListTopics(t.Context(), "keyless")
	if err != nil {
		t.Fatal(err)
	}
	c.WaitAlike(t, "keyless")
	for p, records := range c.Broker(0).ReadAll(t, "keyless", zonedPartitions) {
		if leader := topics["keyless"].Partitions[int32(p)].Leader; slices.Contains([]int32{0, 3}, leader) != (len(records) > 0) {
			t.Errorf("partition %d, led by broker %d, has %d records", p, leader, len(records))
		}
	}
}
