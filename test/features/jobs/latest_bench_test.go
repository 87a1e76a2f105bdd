//go:build cluster

package jobs

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var baseline = flag.String("baseline", "", "the broker that BenchmarkLatest compares with (default: build the last release)")

const (
	backlogKeys = 1000
	// jobsPerReceive is large, which makes running every job cheap.
	jobsPerReceive = 100
)

// BenchmarkLatest measures queues that run only the latest job of a key, and fails if one misses its target.
func BenchmarkLatest(b *testing.B) {
	for _, size := range []int{1, 3} {
		b.Run(fmt.Sprint("backlog/brokers=", size), func(b *testing.B) { benchmarkBacklog(b, size) })
	}
	b.Run("busy key", benchmarkBusyKey)
	b.Run("other queues", benchmarkOtherQueues)
}

// fillBacklog creates a topic in which backlogKeys keys take turns. A job has 100 bytes.
func (c *cluster) fillBacklog(topic string, jobs int) {
	const partitions = 10
	const keysPerPartition = backlogKeys / partitions
	c.createTopic(topic, partitions, "")
	for p := range partitions {
		c.produce(topic, p, jobs/partitions, func(i int) record {
			return record{Key: strconv.Itoa(p*keysPerPartition + i%keysPerPartition), Value: strings.Repeat("x", 100)}
		})
	}
}

// drainBacklog works off a topic with a new queue. It returns the runs, and the brokers' CPU time.
func (c *cluster) drainBacklog(topic, name, ordering string, jobs int) (runs int, used time.Duration) {
	used = c.cpuTimeOf(func() {
		q := c.createQueue(name, topic, fmt.Sprintf(`"ordering":%q`, ordering))
		for progressed := time.Now(); ; {
			list := q.receive(jobsPerReceive, 100*time.Millisecond)
			q.settle("ack", list...)
			runs += len(list)
			if len(list) > 0 {
				progressed = time.Now()
				continue
			}
			s := q.status()
			if s.Acked+s.Replaced == int64(jobs) {
				return
			}
			if time.Since(progressed) > patience {
				c.t.Fatalf("queue %s does not drain: %+v", name, s.QueueCounts)
			}
		}
	})
	return runs, used
}

func benchmarkBacklog(b *testing.B, size int) {
	const jobs = 1_000_000
	c := start(b, size, nil)
	c.fillBacklog("changes", jobs)
	runs, latest := c.drainBacklog("changes", "latest", "latest", jobs)
	_, all := c.drainBacklog("changes", "all", "none", jobs)
	b.ReportMetric(float64(runs), "runs")
	b.ReportMetric(latest.Seconds(), "latest-cpu-s")
	b.ReportMetric(all.Seconds(), "all-cpu-s")
	if runs > 3*backlogKeys || latest > all/5 {
		b.Errorf("%d runs took %v, against %v for all jobs; want at most %d runs and a fifth", runs, latest, all, 3*backlogKeys)
	}
}

// benchmarkBusyKey gives one key 100 jobs for each run, in a partition where the other keys keep the
// only worker busy too. A key's wait is the number of runs between two of its own.
func benchmarkBusyKey(b *testing.B) {
	const keys, runs = 200, 2000
	c := start(b, 1, nil)
	c.createTopic("changes", 1, "")
	q := c.createQueue("reindex", "changes", `"ordering":"latest"`)
	var keyAt []int // by offset; key 0 is the busy one
	add := func(list ...int) {
		c.produce(q.topic, 0, len(list), func(i int) record { return record{Key: strconv.Itoa(list[i]), Value: "job"} })
		keyAt = append(keyAt, list...)
	}
	for key := range keys {
		add(key)
	}
	lastRun := make([]int, keys)
	var busyWait, otherWait int
	for run := range runs {
		list := q.receive(1, patience/4)
		if len(list) == 0 {
			b.Fatalf("no job after %d runs: %+v", run, q.status().QueueCounts)
		}
		key := keyAt[list[0].Offset]
		lastRun[key] = run
		busyWait = max(busyWait, run-lastRun[0])
		otherWait = max(otherWait, run-slices.Min(lastRun[1:]))
		add(append(make([]int, 100), key)...)
		q.settle("ack", list...)
	}
	b.ReportMetric(float64(busyWait), "busy-key-wait-runs")
	b.ReportMetric(float64(otherWait), "other-keys-wait-runs")
	if max(busyWait, otherWait) > 2*keys {
		b.Errorf("among %d keys, the busy one waited for %d runs, and another for %d", keys, busyWait, otherWait)
	}
}

// benchmarkOtherQueues lets this build and the baseline take turns, and compares the medians.
func benchmarkOtherQueues(b *testing.B) {
	const jobs, rounds = 200_000, 5
	const noise = 1.1
	binary := *baseline
	if binary == "" {
		binary = harness.ReleasedBroker(b, harness.LastRelease)
	}
	released := harness.ClusterOptions{Size: 1, Prepare: func(_ int, o *harness.Options) { o.Binary = binary }}
	clusters := []*cluster{start(b, 1, nil), {Cluster: harness.StartCluster(b, released), t: b}}
	for _, c := range clusters {
		c.fillBacklog("jobs", jobs)
	}
	for _, ordering := range []string{"none", "key"} {
		var used [2][]time.Duration
		for round := range rounds {
			for i, c := range clusters {
				_, took := c.drainBacklog("jobs", fmt.Sprint(ordering, round), ordering, jobs)
				used[i] = append(used[i], took)
			}
		}
		b.Logf("with the ordering %s, the rounds took %v, and %v in the baseline", ordering, used[0], used[1])
		median := func(list []time.Duration) float64 {
			slices.Sort(list)
			return float64(list[rounds/2].Microseconds()) / jobs
		}
		now, before := median(used[0]), median(used[1])
		b.ReportMetric(now, ordering+"-cpu-µs/job")
		b.ReportMetric(before, ordering+"-baseline-cpu-µs/job")
		if now > noise*before {
			b.Errorf("with the ordering %s, a job takes %.1f µs, against %.1f µs in the baseline", ordering, now, before)
		}
	}
}
