//go:build cluster

package jobs

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func (q queue) job(partition, offset int) (job topology.Job) {
	q.t.Helper()
	q.call(fmt.Sprintf("GET /v1/queues/%s/jobs/%s:%d:%d", q.name, q.topic, partition, offset), "", &job)
	return job
}

func TestPurgeSurvivesAKill(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		n := scaled(10_000, 1_000_000)
		c := start(t, size, nil)
		c.createTopic("mail", 1, "")
		q := c.createQueue("mail", "mail")
		later := time.Now().Add(time.Hour)
		c.produce(q.topic, 0, n, func(i int) record {
			if i%10 == 9 {
				return jobDueAt(later)
			}
			return plainJob(i)
		})

		began := time.Now()
		var purge topology.Purge
		q.call("POST /v1/queues/mail/purge", "", &purge)
		t.Logf("purging %d jobs took %v", purge.Purged, time.Since(began).Round(time.Millisecond))
		if want := (topology.Purge{Purged: int64(n - n/10), Scheduled: int64(n / 10)}); purge != want {
			t.Fatalf("the purge counted %+v, want %+v", purge, want)
		}
		q.failOver(q.topic)
		q.runOneJob("after the purge and a kill")
		q.awaitCounts(counts{delayed: n / 10, acked: 1})
		if job := q.job(0, n-2); job.State != topology.StateCanceled {
			t.Errorf("the last purged job is %+v", job)
		}
	})
}

// BenchmarkJobLookup reports the CPU time of all brokers for looking up a job, of which half are parked and
// half not yet examined.
func BenchmarkJobLookup(b *testing.B) {
	for _, size := range []int{1, 3} {
		for _, backlog := range []int{100_000, 1_000_000} {
			b.Run(fmt.Sprintf("brokers=%d/backlog=%d", size, backlog), func(b *testing.B) {
				const lookups = 2000
				c := start(b, size, nil)
				c.createTopic("mail", 1, "")
				q := c.createQueue("mail", "mail")
				later := time.Now().Add(time.Hour)
				c.produce(q.topic, 0, backlog/2, func(int) record { return jobDueAt(later) })
				c.produce(q.topic, 0, backlog/2, plainJob)
				q.awaitCounts(counts{delayed: backlog / 2, backlog: backlog / 2})

				r := rand.New(rand.NewPCG(1, 1))
				used := c.cpuTimeOf(func() {
					for range lookups {
						q.job(0, r.IntN(backlog))
					}
				})
				b.ReportMetric(float64(used.Microseconds())/lookups, "cpu-µs/lookup")
			})
		}
	}
}
