//go:build cluster

package jobs

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// scaledMemory returns settings under which the small versions of these tests overflow the unparked entries.
// The full sizes have the default.
func scaledMemory() map[string]string {
	return map[string]string{"SKEIN_QUEUE_MEMORY": fmt.Sprint(scaled(2, 64), "MiB")}
}

// schedule creates a queue with n jobs that are due at random times within a year.
func (c *cluster) schedule(n int) queue {
	c.createTopic("reminders", partitions, `"retainUnsettled":true`)
	q := c.createQueue("reminders", "reminders")
	r, first := rand.New(rand.NewPCG(1, 1)), time.Now().Add(time.Hour)
	for p := range partitions {
		c.produce(q.topic, p, n/partitions, func(int) record {
			return jobDueAt(first.Add(time.Duration(r.Int64N(int64(365 * 24 * time.Hour)))))
		})
	}
	q.awaitCounts(counts{delayed: n})
	return q
}

// runOneJob logs how long a new job takes from its production to its acknowledgement.
func (q queue) runOneJob(when string) {
	began := time.Now()
	q.produce(q.topic, 0, 1, plainJob)
	q.work(1, "ack")
	q.t.Logf("%s, a new job took %v", when, time.Since(began).Round(time.Millisecond))
}

func (c *cluster) peakMiB() (peak int64) {
	for _, b := range c.Live() {
		peak = max(peak, b.PeakRSS(c.t)>>20)
	}
	return peak
}

func (q queue) firstWaiting() []topology.QueueEntry {
	var list struct{ Records []topology.QueueEntry }
	q.call("GET /v1/queues/"+q.name+"/records?state=waiting&limit=1000", "", &list)
	return list.Records
}

// withArchive adds a new archive to env.
func withArchive(t *testing.T, env map[string]string) map[string]string {
	env["SKEIN_ARCHIVE_URL"] = "file://" + t.TempDir()
	return env
}

// restoreElsewhere stops the cluster, and returns a new one that has its last backup.
func (c *cluster) restoreElsewhere(env map[string]string) *cluster {
	for _, b := range c.Live() {
		b.Kill()
	}
	restored := start(c.t, len(c.Hosts), scaledMemory())
	binary, err := harness.Binary()
	c.must(err)
	out, err := exec.Command(binary, "restore", "--from", env["SKEIN_ARCHIVE_URL"], "--broker", restored.Hosts[0], "--yes").CombinedOutput()
	if err != nil {
		c.t.Fatalf("restore: %v\n%s", err, out)
	}
	return restored
}

// checkRestore takes a backup, stops the cluster, and compares the queue in a new one.
func (q queue) checkRestore(env map[string]string) {
	var canceled topology.Job
	q.call("POST /v1/queues/"+q.name+"/jobs/"+q.topic+":1:7/cancel", "", &canceled)
	before, waiting := countsOf(q.status()), q.firstWaiting()
	q.call("POST /v1/backups", "", nil)
	q.t.Logf("after a backup, the peak memory is %d MiB", q.peakMiB())
	q.cluster = q.restoreElsewhere(env)
	q.awaitCounts(before)
	if len(waiting) == 0 || !slices.Equal(q.firstWaiting(), waiting) {
		q.t.Errorf("the first %d waiting jobs differ after the restore", len(waiting))
	}
	if job := q.job(1, 7); job.ID != canceled.ID || job.State != topology.StateCanceled {
		q.t.Errorf("after the restore, the canceled job %s is %+v", canceled.ID, job)
	}
	q.runOneJob("after the restore")
	q.t.Logf("after the restore, the peak memory is %d MiB", q.peakMiB())
}

func TestScheduledJobsBlockNothingAndSurvive(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		n, env := scaled(30_000, 3_000_000), withArchive(t, scaledMemory())
		q := start(t, size, env).schedule(n)
		q.runOneJob("behind the scheduled jobs")
		t.Logf("with %d jobs, the peak memory is %d MiB", n, q.peakMiB())
		q.failOver(q.topic)
		q.runOneJob("after a kill")
		q.awaitCounts(counts{delayed: n, acked: 2})
		q.checkRestore(env)
	})
}

func TestRetriesAndABurstOnOnePartition(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		retries, burst := scaled(5000, 200_000), scaled(10_000, 500_000)
		c := start(t, size, scaledMemory())
		c.createTopic("mail", 1, "")
		q := c.createQueue("mail", "mail")
		c.produce(q.topic, 0, retries, plainJob)
		q.work(retries, "nack?delay=1h&reason="+url.QueryEscape(strings.Repeat("<p>down</p>", 90)))
		q.runOneJob("behind the retries")

		dueAt := time.Now().Add(time.Duration(scaled(2, 20)) * time.Second).Truncate(time.Millisecond)
		c.produce(q.topic, 0, burst, func(int) record { return jobDueAt(dueAt) })
		q.work(1, "ack")
		if early := time.Until(dueAt); early > 0 {
			t.Fatalf("a job arrived %v early", early)
		}
		q.work(burst-1, "ack")
		q.awaitCounts(counts{delayed: retries, retrying: retries, acked: burst + 1})
		t.Logf("the burst took %v, and the peak memory is %d MiB", time.Since(dueAt).Round(time.Millisecond), c.peakMiB())
	})
}

func TestFullQueueStallsAlone(t *testing.T) {
	t.Parallel()
	c := start(t, 1, map[string]string{"SKEIN_QUEUE_MEMORY": "1MiB", "SKEIN_LAG_REFRESH": "1s"})
	fill := func(name string, delayed int) queue {
		c.createTopic(name, 1, "")
		c.produce(name, 0, delayed, func(i int) record {
			r := jobDueAt(time.Now().Add(time.Hour))
			r.Key = fmt.Sprint(i)
			return r
		})
		c.produce(name, 0, 100, plainJob)
		return c.createQueue(name, name, `"ordering":"key"`)
	}
	full := fill("full", 13_000)
	full.awaitCounts(counts{backlog: 100, delayed: 13_000})
	if s := full.status(); s.Runnable != 0 || s.OldestSeconds == 0 || s.Partitions[0].Limit != "queue-memory" {
		t.Errorf("the full queue has %+v", s.Partitions)
	}
	harness.Eventually(t, patience, "a stall that names the limit", func() bool {
		verdict := c.do("GET /v1/groups/full/lag", "").Body
		return strings.Contains(verdict, "STALL") && strings.Contains(verdict, "the limit queue-memory")
	})
	fill("other", 2000).work(100, "ack")
}

// BenchmarkWaitingJobs reports the CPU time of all brokers for taking in delayed jobs, and then for ready ones.
func BenchmarkWaitingJobs(b *testing.B) {
	for _, size := range []int{1, 3} {
		for _, delayed := range []int{300_000, 3_000_000} {
			b.Run(fmt.Sprintf("brokers=%d/delayed=%d", size, delayed), func(b *testing.B) {
				const ready = 300_000
				c := start(b, size, nil)
				var q queue
				intake := c.cpuTimeOf(func() { q = c.schedule(delayed) })
				work := c.cpuTimeOf(func() {
					for p := range partitions {
						c.produce(q.topic, p, ready/partitions, plainJob)
					}
					q.work(ready, "ack")
				})
				b.ReportMetric(intake.Seconds(), "intake-cpu-s")
				b.ReportMetric(float64(work.Microseconds())/ready, "cpu-µs/ready-job")
				b.ReportMetric(float64(c.peakMiB()), "peak-MiB")
			})
		}
	}
}

func (c *cluster) cpuTimeOf(run func()) (used time.Duration) {
	for _, b := range c.Live() {
		used -= b.CPU(c.t)
	}
	run()
	for _, b := range c.Live() {
		used += b.CPU(c.t)
	}
	return used
}
