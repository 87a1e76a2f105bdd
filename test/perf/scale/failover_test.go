//go:build cluster

package scale

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// idleAfter is how long the benchmarks wait for written logs to become idle (P10).
const idleAfter = 7 * time.Second

// clusterWithTopics starts three brokers with the chart's memory limit and writes to every log.
func clusterWithTopics(b *testing.B, topics int) *harness.Cluster {
	c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{"GOMEMLIMIT": chartMemory}})
	writeTopics(b, c, topics)
	time.Sleep(idleAfter)
	return c
}

// ballots returns how many attempts to close a generation the brokers have logged.
func ballots(brokers []*harness.Broker) (n int) {
	for _, broker := range brokers {
		n += strings.Count(broker.Log(), "closing a generation")
	}
	return n
}

// BenchmarkFailover kills a leader whose logs were all written once. It reports the CPU time of both
// surviving processes from the kill until shortly after writes resume, including their background
// work. Further iterations restart the leader and kill it again, and the median is reported. Deferred
// work shows as the difference between the two periods that follow the first failover.
func BenchmarkFailover(b *testing.B) {
	const aftermath = 200 * time.Millisecond
	for _, topics := range []int{64, 64 * 64, 10_000} {
		b.Run(fmt.Sprintf("topics=%d", topics), func(b *testing.B) {
			c := clusterWithTopics(b, topics)
			for range 2 { // the first may have begun before the last write
				awaitCheckpoint(b, c.Live())
			}
			survivors := c.Live()[1:]
			var used, outages []time.Duration
			mostBallots := 0
			for b.Loop() {
				c.StartAll(b)
				c.WaitWhole(b, time.Minute)
				time.Sleep(2 * time.Second) // digests converge
				before := ballots(survivors)
				used = append(used, cpuDuring(b, survivors, func() {
					began := time.Now()
					c.Kill(0)
					concurrently(b, partitions, func(p int) error { return produce(survivors[0], topicName(0), p, []byte("{}")) })
					outages = append(outages, time.Since(began))
					time.Sleep(aftermath)
				}))
				if len(used) == 1 {
					for _, unit := range []string{"next-10s-CPU-ms", "idle-10s-CPU-ms"} {
						b.ReportMetric(1000*cpuDuring(b, survivors, func() { time.Sleep(10 * time.Second) }).Seconds(), unit)
					}
				}
				mostBallots = max(mostBallots, ballots(survivors)-before)
			}
			b.Log("CPU time of each failover:", used)
			b.ReportMetric(medianMillis(used), "CPU-ms")
			b.ReportMetric(medianMillis(outages), "outage-ms")
			b.ReportMetric(float64(mostBallots), "ballots")
			reportMemory(b, survivors)
		})
	}
}

func medianMillis(list []time.Duration) float64 {
	return 1000 * slices.Sorted(slices.Values(list))[len(list)/2].Seconds()
}

// BenchmarkPausedLeader stops a broker for 1.5 s while 1,500 clients write to 4,000 topics. The
// minimum is two ballots: one for the failover and one for the failback. With -v it prints why each
// ballot was started.
func BenchmarkPausedLeader(b *testing.B) {
	const topics, clients = 4000, 1500
	c := clusterWithTopics(b, topics)
	brokers := c.Live()
	ctx, stop := context.WithCancel(b.Context())
	var load sync.WaitGroup
	var written, failed atomic.Int64
	for i := range clients {
		load.Go(func() {
			for rng := rand.New(rand.NewPCG(1, uint64(i))); ctx.Err() == nil; {
				status, err := brokers[i%len(brokers)].Produce(topicName(rng.IntN(topics)), fmt.Sprint(rng.Int()), "{}")
				if err == nil && status == http.StatusOK {
					written.Add(1)
				} else {
					failed.Add(1)
				}
			}
		})
	}
	time.Sleep(3 * time.Second)
	before := ballots(brokers)
	c.Pause(0)
	time.Sleep(1500 * time.Millisecond)
	c.Resume(0)
	time.Sleep(15 * time.Second)
	stop()
	load.Wait()
	c.WaitWhole(b, time.Minute)
	causes := regexp.MustCompile(`.*(closing a generation|giving up leadership|leader is slow).*`)
	for i, broker := range brokers {
		b.Logf("broker %d:\n%s", i, strings.Join(causes.FindAllString(broker.Log(), -1), "\n"))
	}
	b.ReportMetric(float64(ballots(brokers)-before), "ballots")
	b.ReportMetric(float64(written.Load()), "written")
	b.ReportMetric(float64(failed.Load()), "failed")
	reportMemory(b, brokers)
}
