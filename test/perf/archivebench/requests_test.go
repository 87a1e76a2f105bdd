//go:build cluster

package archivebench

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"
)

const brokers, slowPartitions = 3, 10_000

// BenchmarkRequestsPerDay estimates the store requests of three brokers with default backups and an
// hour of local retention, whose 10,000 partitions each get one record between any two cuts. A short
// run with frequent cuts measures the cost of each activity, and requestCosts.perDay adds how often it
// recurs.
func BenchmarkRequestsPerDay(b *testing.B) {
	const topics, rounds, evicted = 10, 12, 30
	store, env := startProxy(b)
	c := startCluster(b, env, map[string]string{
		"SKEIN_BACKUP_INTERVAL": "1s", "SKEIN_LOCAL_RETENTION_AGE": "1h", "SKEIN_FLUSH": "interval", "SKEIN_FAILURE_TIMEOUT": "10s",
	})
	client := c.client()
	c.Broker(0).CreateTopic(b, "evicted", evicted, `{"localRetentionMs":1000}`)
	c.produce(client, "evicted", evicted, evicted, 0)
	c.await("the records are evicted", func() bool { return c.metric("skein_archive_evicted_offsets_total") >= evicted })
	probed := store.counts()
	costs := requestCosts{rounds: rounds}
	costs.upload = float64(probed["PUT topics"]+probed["LIST topics"]+probed["GET topics"]-evicted) / evicted // without the first listings

	for t := range topics {
		c.Broker(0).CreateTopic(b, fmt.Sprint("t", t), slowPartitions/topics, "")
	}
	round := func() {
		for t := range topics {
			c.produce(client, fmt.Sprint("t", t), slowPartitions/topics, slowPartitions/topics, 0)
		}
		before := store.counts()["PUT cuts"]
		c.await("another cut", func() bool { return store.counts()["PUT cuts"] > before })
	}
	round()
	c.await("the leaders have listed their partitions", func() bool {
		return store.counts()["LIST topics"] >= probed["LIST topics"]+slowPartitions && c.metric("skein_archive_lag_seconds") == 0
	})
	settled, packed := store.counts(), c.metric("skein_backup_pack_bytes_total")
	for range rounds {
		round()
	}
	total := store.counts()
	if total["LIST topics"] > settled["LIST topics"] {
		b.Fatal("a range changed its leader during the measurement")
	}
	for kind, n := range total {
		if kind != "LIST deleted" && kind != "PUT packs" {
			costs.cut += float64(n-settled[kind]) / float64(total["PUT cuts"]-settled["PUT cuts"])
		}
	}
	costs.repacking = (c.metric("skein_backup_pack_bytes_total") - packed) / (rounds * slowPartitions * (recordBytes + batchOverhead))

	b.Logf("measured %+v from %v", costs, total)
	b.ReportMetric(0, "ns/op")
	for _, size := range []float64{100, recordBytes} {
		var sum float64
		requests := costs.perDay(size + batchOverhead)
		for _, name := range slices.Sorted(maps.Keys(requests)) {
			sum += requests[name]
			b.Logf("records of %4.0f bytes: %6.0f for %s", size, requests[name], name)
		}
		b.ReportMetric(sum, fmt.Sprintf("requests/day-%.0fB", size))
	}
}

const batchOverhead = 70 // bytes of a batch with one record, beyond its value

// requestCosts are measured over a number of rounds, in each of which every partition is written.
type requestCosts struct {
	rounds    float64
	cut       float64 // requests for a cut, without its packs
	repacking float64 // bytes of packs per byte written, because cuts merge small extents
	upload    float64 // requests for an object, with its eviction
}

// perDay returns the requests by cause, for a day on which everything expires as fast as it is written
// and every partition gets a new leader once. It repeats the limits of packages archive and backup.
func (c requestCosts) perDay(batchBytes float64) map[string]float64 {
	const (
		day         = float64(24 * time.Hour)
		cuts        = day / float64(30*time.Second) // also the number that is retained
		cleanings   = day / float64(5*time.Minute)
		collections = 24
		packBytes   = 8 * mib
		mergeBytes  = 128 << 10
		smallBytes  = mib
	)
	// A record is packed again whenever its extent doubles, which goes on for longer than the run.
	repacking := c.repacking * math.Log(mergeBytes/batchBytes) / math.Log(c.rounds)
	packs := brokers + slowPartitions*batchBytes*repacking/packBytes // each broker's last pack is partly filled
	// A log is uploaded after a day, or with smallBytes. The rationed uploads of smaller ones are fewer
	// than these, and take their place because they pick the oldest log.
	uploads := slowPartitions * max(1, cuts*batchBytes/smallBytes)
	pages := func(keys float64) float64 { return 1 + keys/1000 }
	return map[string]float64{
		"cuts and packs":             cuts * (c.cut + packs),
		"deletion of cuts and packs": cuts*(1+packs) + collections*(pages(cuts)+pages(cuts*packs)+1),
		"uploads and evictions":      uploads * c.upload,
		"deletion of objects":        uploads + brokers*cleanings*(pages(cuts)+1) + cleanings, // with the oldest cut, and deleted topics
		"listings by a new leader":   slowPartitions,
	}
}
