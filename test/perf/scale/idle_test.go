//go:build cluster

package scale

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// record is a JSON string of 100 bytes.
var record = []byte(strconv.Quote(strings.Repeat("x", 98)))

// window is the period of the lag monitor.
const window = 10 * time.Second

func groupName(i int) string { return "group-" + strconv.Itoa(i) }

// startWithGroups starts a cluster with one topic. Each group has one member of the same name.
func startWithGroups(b *testing.B, groups int) []*harness.Broker {
	b.Helper()
	c := harness.StartCluster(b, harness.ClusterOptions{})
	brokers := c.Live()
	brokers[0].CreateTopic(b, topicName(0), partitions, "")
	concurrently(b, groups, func(i int) error {
		return brokers[i%len(brokers)].TryRegister(groupName(i), groupName(i), topicName(0))
	})
	return brokers
}

// BenchmarkWaitingGroups measures brokers on which every group waits in a long poll.
func BenchmarkWaitingGroups(b *testing.B) {
	for _, groups := range []int{200, 2000} {
		b.Run(fmt.Sprintf("groups=%d", groups), func(b *testing.B) {
			var polls sync.WaitGroup
			b.Cleanup(polls.Wait) // runs after the brokers are killed
			brokers := startWithGroups(b, groups)
			for i := range groups {
				polls.Go(func() {
					for b.Context().Err() == nil {
						if _, _, err := brokers[i%len(brokers)].Poll(groupName(i), "wait=30s"); err != nil {
							time.Sleep(time.Second)
						}
					}
				})
				time.Sleep(30 * time.Second / time.Duration(groups)) // the polls expire evenly
			}
			reportIdleCPU(b, brokers, time.Duration(b.N)*3*window)
			b.ReportMetric(brokers[0].Metric(b, "skein_consume_waiting_polls"), "waiting-polls")
			reportMemory(b, brokers)
		})
	}
}

// BenchmarkIdleGroups measures the CPU time per record, background work included, at 200 records a
// second on a topic whose groups never poll. Both clusters run at the same time.
func BenchmarkIdleGroups(b *testing.B) {
	const interval = 5 * time.Millisecond
	groups := []int{100, 2000}
	clusters := [][]*harness.Broker{startWithGroups(b, groups[0]), startWithGroups(b, groups[1])}
	time.Sleep(window)                         // the lag monitor discovers the groups
	records := b.N * int(time.Minute/interval) // includes one lag snapshot
	load := func() {
		tick := time.Tick(interval / 2)
		for i := range records {
			for _, brokers := range clusters {
				<-tick
				if err := produce(brokers[0], topicName(0), i%partitions, record); err != nil {
					b.Fatal(err)
				}
			}
		}
	}
	var used [2]time.Duration
	used[0] = cpuDuring(b, clusters[0], func() { used[1] = cpuDuring(b, clusters[1], load) })
	for i, n := range groups {
		b.ReportMetric(float64(used[i].Microseconds())/float64(records), fmt.Sprintf("CPU-µs/record-%d-groups", n))
	}
	reportMemory(b, clusters[1])
}

// BenchmarkActiveTopics measures the CPU time per record when each request goes to a random
// partition of a random topic.
func BenchmarkActiveTopics(b *testing.B) {
	for _, flush := range []string{"always", "interval"} {
		for _, topics := range []int{100, 1000} {
			b.Run(fmt.Sprintf("flush=%s/topics=%d", flush, topics), func(b *testing.B) {
				c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{"SKEIN_FLUSH": flush}})
				brokers := c.Live()
				writeTopics(b, c, topics)
				awaitCheckpoint(b, brokers)
				records := b.N * 60_000
				used := cpuDuring(b, brokers, func() {
					concurrently(b, records, func(i int) error {
						random := rand.New(rand.NewPCG(1, uint64(i)))
						return produce(brokers[i%len(brokers)], topicName(random.IntN(topics)), random.IntN(partitions), record)
					})
					awaitCheckpoint(b, brokers)
				})
				b.ReportMetric(float64(used.Microseconds())/float64(records), "CPU-µs/record")
				reportMemory(b, brokers)
			})
		}
	}
}

// BenchmarkIdleTopics measures idle brokers that hold one record in every partition.
func BenchmarkIdleTopics(b *testing.B) {
	for _, topics := range []int{100, 1000, 10_000} {
		b.Run(fmt.Sprintf("topics=%d", topics), func(b *testing.B) {
			c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{"GOMEMLIMIT": chartMemory}})
			writeTopics(b, c, topics)
			awaitCheckpoint(b, c.Live())
			reportIdleCPU(b, c.Live(), time.Duration(b.N)*3*window)
			reportMemory(b, c.Live())
		})
	}
}

// awaitCheckpoint waits for the next checkpoint of each broker, so that deferred segment writes
// count toward the load that caused them.
func awaitCheckpoint(b *testing.B, brokers []*harness.Broker) {
	b.Helper()
	const metric = "skein_log_checkpoint_seconds_count"
	var before []float64
	for _, broker := range brokers {
		before = append(before, broker.Metric(b, metric))
	}
	brokers[0].MustProduce(b, topicName(0), "key", "{}") // an unchanged store takes no checkpoint
	for i, broker := range brokers {
		harness.Eventually(b, 2*time.Minute, "a checkpoint", func() bool {
			time.Sleep(time.Second) // scrapes cost the broker CPU time
			return broker.Metric(b, metric) > before[i]
		})
	}
}
