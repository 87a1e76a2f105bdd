//go:build cluster

package scale

import (
	"flag"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var backupTopics = flag.Int("backup-topics", 834, "topics of 12 partitions in BenchmarkBackup")

// BenchmarkBackup writes one record to every partition between two cuts, while a group has an offset
// on each. It extrapolates the store requests to a day with the default interval.
func BenchmarkBackup(b *testing.B) {
	const (
		interval   = 10 * time.Second
		cutsPerDay = float64(24 * time.Hour / (30 * time.Second))
	)
	c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_ARCHIVE_URL": "file://" + b.TempDir(), "SKEIN_BACKUP_INTERVAL": interval.String(), "SKEIN_FLUSH": "interval", "GOMEMLIMIT": chartMemory,
	}})
	brokers, logs := c.Live(), *backupTopics*partitions
	writeTopics(b, c, *backupTopics)
	concurrently(b, *backupTopics, func(i int) error {
		return brokers[i%len(brokers)].TryRegister(groupName(i), groupName(i), topicName(i))
	})
	total := func(metric string) (sum float64) {
		for _, broker := range brokers {
			sum += broker.Metric(b, metric)
		}
		return sum
	}
	const cuts, requests = "skein_backup_cuts_total", "skein_object_store_requests_total"
	awaitCut := func() {
		since := time.Now()
		harness.Eventually(b, 2*time.Minute, "a consistent cut", func() bool {
			time.Sleep(time.Second) // scrapes cost the brokers CPU time
			elapsed := time.Since(since)
			return brokers[0].Metric(b, "skein_backup_cut_age_seconds") < elapsed.Seconds()
		})
	}
	awaitCut()
	before := map[string]float64{}
	for _, metric := range []string{cuts, requests, "skein_backup_pause_seconds_sum", "skein_backup_pause_seconds_count"} {
		before[metric] = total(metric)
	}
	growth := func(metric string) float64 { return total(metric) - before[metric] }
	for range 3 * b.N {
		concurrently(b, logs, func(i int) error {
			return produce(brokers[i%len(brokers)], topicName(i/partitions), i%partitions, record)
		})
		awaitCut()
	}
	// Each cut and its packs are deleted later. The archiver uploads a slow partition once a day, and
	// deletes that object too.
	perCut := growth(requests)/growth(cuts) + float64(1+len(brokers))
	b.ReportMetric(perCut*cutsPerDay+2*float64(logs), "requests/day")
	b.ReportMetric(growth(cuts), "cuts")
	b.ReportMetric(total("skein_backup_cut_bytes")/1024, "cut-KiB")
	b.ReportMetric(1000*growth("skein_backup_pause_seconds_sum")/growth("skein_backup_pause_seconds_count"), "pause-ms")
	reportMemory(b, brokers)
}
