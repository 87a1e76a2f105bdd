//go:build cluster

package archivebench

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

// BenchmarkRequestsPerDay estimates the store requests of three brokers with default backups, whose
// 10,000 tiered partitions are each written between any two cuts.
//
// A short run with frequent cuts measures the requests of one cut, and those of one small upload with
// its eviction. The rest follows from the intervals in packages archive and backup, which are repeated
// here. The estimate is for a day on which everything expires as fast as it is written, and on which
// every partition gets a new leader once.
func BenchmarkRequestsPerDay(b *testing.B) {
	const (
		brokers, topics, partitions = 3, 10, 10_000
		cuts                        = 12 // measured
		evicted                     = 30 // partitions whose upload is measured

		day         = float64(24 * time.Hour)
		cutsPerDay  = day / float64(30*time.Second) // also those retained
		rationed    = brokers * day / float64(30*time.Second)
		uploads     = partitions + rationed // each partition after 24 hours, and all that eviction may ask for
		cleanings   = day / float64(5*time.Minute)
		collections = 24
		keysPerPage = 1000
	)
	store, env := startProxy(b)
	c := startCluster(b, env, map[string]string{"SKEIN_BACKUP_INTERVAL": "1s", "SKEIN_LOCAL_RETENTION_AGE": "1h", "SKEIN_FLUSH": "interval", "SKEIN_FAILURE_TIMEOUT": "10s"})
	client := c.client()
	c.Broker(0).CreateTopic(b, "evicted", evicted, `{"localRetentionMs":1000}`)
	c.produce(client, "evicted", evicted, evicted, 0)
	c.await("the records are evicted", func() bool { return c.metric("skein_archive_evicted_offsets_total") >= evicted })
	probed := store.counts()
	perUpload := float64(probed["PUT topics"]+probed["LIST topics"]+probed["GET topics"]-evicted) / evicted // without the first listings

	for t := range topics {
		c.Broker(0).CreateTopic(b, fmt.Sprint("t", t), partitions/topics, "")
	}
	writeAll := func() {
		for t := range topics {
			c.produce(client, fmt.Sprint("t", t), partitions/topics, partitions/topics, 0)
		}
	}
	writeAll()
	c.await("the leaders have listed their partitions", func() bool {
		return store.counts()["LIST topics"] >= probed["LIST topics"]+partitions && c.metric("skein_archive_lag_seconds") == 0
	})
	settled := store.counts()
	for store.counts()["PUT cuts"] < settled["PUT cuts"]+cuts {
		before := store.counts()["PUT cuts"]
		writeAll()
		c.await("another cut", func() bool { return store.counts()["PUT cuts"] > before })
	}

	total := store.counts()
	measured := float64(total["PUT cuts"] - settled["PUT cuts"])
	if total["LIST topics"] > settled["LIST topics"] {
		b.Fatal("a range changed its leader during the measurement")
	}
	var perCut float64
	for kind, n := range total {
		if kind != "LIST deleted" {
			perCut += float64(n-settled[kind]) / measured
		}
	}
	packsPerCut := float64(total["PUT packs"]-settled["PUT packs"]) / measured
	pages := func(keys float64) float64 { return 1 + keys/keysPerPage }
	estimate := map[string]float64{
		"cuts and packs":           cutsPerDay * perCut,
		"their deletion":           cutsPerDay*(1+packsPerCut) + collections*(pages(cutsPerDay)+pages(cutsPerDay*packsPerCut)+1),
		"uploads and evictions":    uploads * perUpload,
		"deletion of objects":      uploads + brokers*cleanings*(pages(cutsPerDay)+1), // it needs the oldest cut
		"deleted topics":           cleanings,
		"listings by a new leader": partitions,
	}
	var sum float64
	for _, name := range slices.Sorted(maps.Keys(estimate)) {
		sum += estimate[name]
		b.Logf("%6.0f a day: %s", estimate[name], name)
	}
	b.Logf("counted: %v", total)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(perCut, "requests/cut")
	b.ReportMetric(perUpload, "requests/upload")
	b.ReportMetric(sum, "requests/day")
}
