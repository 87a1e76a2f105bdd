//go:build cluster

package archivebench

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
)

// BenchmarkProduceCPU compares the CPU time of three brokers with and without an archive. The two
// clusters take turns, so that a change in the machine's load affects both. A turn ends once the
// uploads that it caused have finished. Each cluster is charged for its own turns only, and so the
// backup interval is half the default.
func BenchmarkProduceCPU(b *testing.B) {
	const partitions, turns = 3, 4
	store := storetest.StartSeaweedFS(b)
	for _, load := range []struct {
		name          string
		records, rate int // of a turn
	}{{"paced", 80_000, 20_000}, {"saturated", 200_000, 0}} {
		b.Run(load.name, func(b *testing.B) {
			plain, archiving := startCluster(b), startCluster(b, storeEnv(store, load.name), map[string]string{"SKEIN_BACKUP_INTERVAL": "15s"})
			bucket, err := objectstore.Open(store.Config(load.name))
			must(b, err)
			archived := func() (bytes float64) { // a scrape would cost only one of the clusters CPU time
				objects, err := bucket.List(b.Context(), "topics/")
				must(b, err)
				for _, o := range objects {
					bytes += float64(o.Size)
				}
				return bytes
			}
			var used [2]time.Duration
			for turn := range turns {
				for i, c := range []cluster{plain, archiving} {
					if turn == 0 {
						c.Broker(0).CreateTopic(b, "t", partitions, "")
					}
					client, before := c.client(), c.cpu()
					c.produce(client, "t", partitions, load.records, load.rate)
					written := float64((turn + 1) * load.records * recordBytes)
					c.await("the uploads have finished", func() bool { return c == plain || archived() > written-partitions*8*mib })
					used[i] += c.cpu() - before
				}
			}
			gib := float64(turns*load.records*recordBytes) / (1 << 30)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(used[0].Seconds()/gib, "plain-cpu-s/GiB")
			b.ReportMetric(used[1].Seconds()/gib, "archiving-cpu-s/GiB")
			b.ReportMetric(100*(used[1].Seconds()/used[0].Seconds()-1), "%added")
			b.ReportMetric(100*archived()/(gib*(1<<30)), "%uploaded")
		})
	}
}

func (c cluster) cpu() (sum time.Duration) {
	for _, broker := range c.Live() {
		sum += broker.CPU(c.b)
	}
	return sum
}
