//go:build cluster

// Package scale benchmarks how the CPU time and memory of broker processes grow with the number of
// topics, groups and brokers. Each iteration is a whole workload, so run it with -benchtime 1x.
package scale

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sync/errgroup"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	partitions  = 12       // of a default topic on three brokers
	connections = 64       // concurrent requests
	chartMemory = "410MiB" // GOMEMLIMIT of the Helm chart
)

// cpuDuring returns the CPU time that brokers use together while work runs.
func cpuDuring(b testing.TB, brokers []*harness.Broker, work func()) time.Duration {
	b.Helper()
	var used time.Duration
	for _, broker := range brokers {
		used -= broker.CPU(b)
	}
	work()
	for _, broker := range brokers {
		used += broker.CPU(b)
	}
	return used
}

// reportIdleCPU reports the mean share of a core that a broker uses during window.
func reportIdleCPU(b *testing.B, brokers []*harness.Broker, window time.Duration) {
	b.Helper()
	used := cpuDuring(b, brokers, func() { time.Sleep(window) })
	b.ReportMetric(100*used.Seconds()/window.Seconds()/float64(len(brokers)), "idle-CPU-%")
}

// reportMemory reports the highest current and peak resident memory among brokers.
func reportMemory(b *testing.B, brokers []*harness.Broker) {
	b.Helper()
	var rss, peak int64
	for _, broker := range brokers {
		rss, peak = max(rss, broker.RSS(b)), max(peak, broker.PeakRSS(b))
	}
	b.ReportMetric(float64(rss>>20), "RSS-MiB")
	b.ReportMetric(float64(peak>>20), "peak-RSS-MiB")
}

// concurrently calls do for 0 to n-1, and fails the benchmark at the first error.
func concurrently(b testing.TB, n int, do func(i int) error) {
	b.Helper()
	group, ctx := errgroup.WithContext(b.Context())
	group.SetLimit(connections)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		group.Go(func() error { return do(i) })
	}
	if err := group.Wait(); err != nil {
		b.Fatal(err)
	}
}

func topicName(i int) string { return "topic-" + strconv.Itoa(i) }

// produce writes one record to a partition.
func produce(broker *harness.Broker, topic string, partition int, value []byte) error {
	return post(broker, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, partition), value)
}

// post sends a produce request. It retries for a minute while the cluster is unavailable.
func post(broker *harness.Broker, path string, body []byte, header ...string) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		r, err := broker.Do(http.MethodPost, harness.ProducePort, path, body, header...)
		if err == nil {
			if r.Status == http.StatusOK {
				return nil
			}
			err = fmt.Errorf("POST %s: status %d: %s", path, r.Status, r.Body)
		}
		if r.Status > 0 && r.Status < http.StatusServiceUnavailable || time.Now().After(deadline) {
			return err
		}
	}
}

// writeTopics creates topics by writing one record to each of their partitions.
func writeTopics(b testing.TB, c *harness.Cluster, topics int) {
	b.Helper()
	var body []byte
	topic := topology.Topic{Partitions: partitions}
	for i, next := 0, topology.Partition(0); next < partitions; i++ {
		if key := strconv.Itoa(i); topic.PartitionOfKey([]byte(key)) == next {
			body = fmt.Appendf(body, "{\"key\":%q,\"value\":{}}\n", key)
			next++
		}
	}
	brokers := c.Live()
	concurrently(b, topics, func(i int) error {
		return post(brokers[i%len(brokers)], "/v1/topic/"+topicName(i)+"/messages", body, "Content-Type", "application/vnd.skein.records+json")
	})
	c.WaitAlike(b, topicName(topics-1))
	for p, records := range brokers[0].ReadAll(b, topicName(topics-1), partitions) {
		if len(records) == 0 {
			b.Fatalf("no key maps to partition %d", p)
		}
	}
}
