//go:build cluster

package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// run is a job that a worker has received. The broker granted it between asked and received.
type run struct {
	Receipt, Key    string
	asked, received time.Time
}

// startWorkers passes jobs to handle and acknowledges them, until stop is called. The workers outlast
// failures of the brokers.
func (q queue) startWorkers(workers, perRequest int, handle func(run)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	post := func(request, body string) (harness.Response, error) {
		b := q.Broker(int(q.turn.Add(1)) % len(q.Hosts))
		return b.Do("POST", port, "/v1/queues/"+q.name+"/"+request, []byte(body), "Content-Type", "application/x-www-form-urlencoded")
	}
	work := func() {
		for ctx.Err() == nil {
			asked := time.Now()
			r, err := post(fmt.Sprintf("receive?topic=%s&wait=1s&maxRecords=%d", q.topic, perRequest), "")
			var jobs []run
			if err != nil || r.Status != 200 || json.Unmarshal([]byte(r.Body), &jobs) != nil {
				time.Sleep(20 * time.Millisecond)
				continue
			}
			received := time.Now()
			var form []byte
			for _, job := range jobs {
				job.asked, job.received = asked, received
				handle(job)
				form = fmt.Appendf(form, "receipt=%s&", job.Receipt)
			}
			for ctx.Err() == nil {
				if r, err := post("ack", string(form)); err == nil && r.Status < 421 {
					break
				}
				time.Sleep(20 * time.Millisecond)
			}
		}
	}
	var running sync.WaitGroup
	for range workers {
		running.Go(work)
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	q.t.Cleanup(stop)
	return stop
}

func TestTenantBehindALargeOneStarts(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		const limit = 4
		large := scaled(20_000, 500_000)
		c := start(t, size, nil)
		c.createTopic("reports", 1, "")
		c.produce("reports", 0, large, func(int) record { return record{Key: "large", Value: "job"} })
		c.produce("reports", 0, 2*limit, func(int) record { return record{Key: "small", Value: "job"} })

		began := time.Now()
		q := c.createQueue("reports", "reports", fmt.Sprintf(`"maxPerKey":%d`, limit))
		running := map[string]*atomic.Int32{"large": {}, "small": {}}
		var small atomic.Int32
		stop := q.startWorkers(8, 1, func(job run) {
			if n := running[job.Key].Add(1); n > limit {
				t.Errorf("%d jobs of %s are running", n, job.Key)
			}
			if job.Key == "small" && small.Add(1) == 1 {
				t.Logf("behind %d jobs, the small tenant started after %v", large, time.Since(began).Round(time.Millisecond))
			}
			time.Sleep(10 * time.Millisecond)
			running[job.Key].Add(-1)
		})
		harness.Eventually(t, patience, "the small tenant's jobs", func() bool { return small.Load() == 2*limit })
		stop()
		if s := q.status(); s.Acked > int64(large/2) {
			t.Errorf("the small tenant waited for %d jobs", s.Acked)
		}
		t.Logf("the peak memory is %d MiB", c.peakMiB())
	})
}

func TestRestoreKeepsLimitsAndTheJobsBehindThem(t *testing.T) {
	t.Parallel()
	const jobs = 1000
	env := withArchive(t, scaledMemory())
	c := start(t, 1, env)
	c.createTopic("reports", 1, "")
	q := c.createQueue("reports", "reports", `"maxPerKey":100`, `"maxRate":"10000/s"`)
	c.produce(q.topic, 0, jobs, func(int) record { return record{Key: "large", Value: "job"} })
	q.awaitCounts(counts{backlog: jobs})
	q.call("POST /v1/backups", "", nil)
	q.cluster = c.restoreElsewhere(env)

	if s := q.status(); s.MaxPerKey != 100 || s.MaxRate.String() != "10000/1s" {
		t.Fatalf("the restored queue is %+v", s.Queue)
	}
	first := q.receive(jobs, 5*time.Second)
	if len(first) == 0 || len(first) > 100 {
		t.Fatalf("received %d jobs of one key", len(first))
	}
	q.settle("ack", first...)
	q.work(jobs-len(first), "ack")
	q.awaitCounts(counts{acked: jobs})
}

// Every broker is killed once, which includes the coordinator and the partition's leader.
func TestRateOnOnePartitionHoldsAcrossKills(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		perSecond := scaled(50, 2000)
		c := start(t, size, nil)
		c.createTopic("calls", 12, "")
		c.produce("calls", 0, 200*perSecond, plainJob)
		q := c.createQueue("calls", "calls", fmt.Sprintf(`"maxRate":"%d/s"`, perSecond))

		var mu sync.Mutex
		var runs []run
		stop := q.startWorkers(4, perSecond/10, func(job run) {
			mu.Lock()
			defer mu.Unlock()
			runs = append(runs, job)
		})
		// runFor returns how long the jobs of some seconds take.
		runFor := func(seconds int) time.Duration {
			count := func() int {
				mu.Lock()
				defer mu.Unlock()
				return len(runs)
			}
			began, want := time.Now(), count()+seconds*perSecond
			harness.Eventually(t, patience, "more jobs", func() bool { return count() >= want })
			return time.Since(began)
		}
		runFor(2) // the first burst
		seconds := scaled(2, 10)
		t.Logf("%d s worth of %d/s took %v", seconds, perSecond, runFor(seconds).Round(time.Millisecond))
		for i := range size {
			c.Kill(i)
			if size > 1 {
				runFor(2)
			}
			c.Start(t, i)
			c.WaitServing(t, patience)
			runFor(1)
		}
		stop()
		checkRate(t, runs, perSecond)
	})
}

// checkRate checks every interval, and counts only the jobs that were certainly granted within it.
func checkRate(t *testing.T, runs []run, perSecond int) {
	slices.SortFunc(runs, func(a, b run) int { return a.received.Compare(b.received) })
	for i, first := range runs {
		if i > 0 && first.asked.Equal(runs[i-1].asked) {
			continue
		}
		var jobs int
		for _, job := range runs {
			if job.asked.Before(first.asked) {
				continue
			}
			jobs++
			if elapsed := job.received.Sub(first.asked); float64(jobs) > float64(perSecond)*(1+elapsed.Seconds()) {
				t.Fatalf("%d jobs were delivered within %v", jobs, elapsed)
			}
		}
	}
}
