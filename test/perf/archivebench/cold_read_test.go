//go:build cluster

package archivebench

import (
	"context"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// BenchmarkColdConsumer reads one evicted partition with default client settings, while the store
// takes 50 ms longer for each request. The peak RSS is that of the largest broker since its start;
// the chart's limit is 512 MiB.
func BenchmarkColdConsumer(b *testing.B) {
	const records = 512 * mib / recordBytes
	store, env := startProxy(b)
	c := startCluster(b, env, map[string]string{"SKEIN_LOCAL_RETENTION_AGE": "1s"})
	c.Broker(0).CreateTopic(b, "t", 1, "")
	c.produce(c.client(), "t", 1, records, 0)
	c.await("all records are evicted", func() bool { return c.metric("skein_archive_evicted_offsets_total") >= records })
	store.latency.Store(int64(50 * time.Millisecond))

	measure := func(name string, read func(context.Context, *testing.B) (records int)) {
		b.Run(name, func(b *testing.B) {
			ctx, cancel := context.WithTimeout(b.Context(), timeout)
			defer cancel()
			cold, began := c.metric("skein_archive_read_bytes_total"), time.Now()
			for n := 0; n < records; {
				n += read(ctx, b)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(records*recordBytes/mib/time.Since(began).Seconds(), "MiB/s")
			b.ReportMetric((c.metric("skein_archive_read_bytes_total")-cold)/mib, "downloaded-MiB")
			var peak int64
			for _, broker := range c.Live() {
				peak = max(peak, broker.PeakRSS(b))
			}
			b.ReportMetric(float64(peak)/mib, "peak-RSS-MiB")
		})
	}
	kafka := c.client()
	measure("kafka", func(ctx context.Context, b *testing.B) int {
		if len(kafka.GetConsumeTopics()) == 0 {
			kafka.AddConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}})
		}
		fetches := kafka.PollFetches(ctx)
		must(b, fetches.Err())
		return fetches.NumRecords()
	})
	native, err := client.New(client.Config{Servers: []string{c.Broker(0).URL(harness.AdminPort, "")}})
	must(b, err)
	defer native.Close()
	measure("go", func(ctx context.Context, b *testing.B) (n int) {
		for _, err := range native.Read(ctx, "t", 0, client.FromEarliest().ToEnd()) {
			must(b, err)
			n++
		}
		return n
	})
}
