//go:build integration

package queues

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func (q *queue) produceMany(query string, n int, value func(i int) string) {
	for from := 0; from < n; from += 5000 {
		var values []string
		for i := from; i < min(from+5000, n); i++ {
			values = append(values, value(i))
		}
		q.produce(query, values...)
	}
}

// drain has four workers acknowledge n jobs. They call visit one at a time.
func (q *queue) drain(n int, visit func(j job, received time.Time)) {
	var mu sync.Mutex
	var done atomic.Int64
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			for last := time.Now(); done.Load() < int64(n) && time.Since(last) < 2*patience && !q.Failed(); {
				jobs := q.receive("wait=200ms&maxRecords=1000&lease=1h")
				if len(jobs) == 0 {
					continue
				}
				last = time.Now()
				mu.Lock()
				for _, j := range jobs {
					visit(j, last)
				}
				mu.Unlock()
				q.settle("ack", jobs...)
				done.Add(int64(len(jobs)))
			}
		})
	}
	workers.Wait()
	if done.Load() != int64(n) {
		q.Fatalf("%d of %d jobs were done", done.Load(), n)
	}
}

func noStall(q *queue) { noStallWith(q, 1100, 2100) } // above the successors in memory, and Kafka's window

// noStallWith completes later records of a partition in which one is extended and one key is stuck (Q4, Q6).
func noStallWith(q *queue, successors, later int) {
	q.create(`"ordering":"key","maxDeliveries":0`)
	q.produce("partition=0", "slow1", "stuck0")
	first := q.take("lease=1h", "slow1", "stuck0")
	q.settle("nack?delay=1h", first[1])
	q.produceMany("partition=0", successors, func(i int) string { return fmt.Sprint("stuck", i+1) })
	const keys = 700
	q.produceMany("partition=0", later, func(i int) string { return fmt.Sprintf("k%d-%d", i%keys, i/keys) })
	q.settle("extend?lease=2h", first[0])
	next := map[string]int{}
	q.drain(later, func(j job, _ time.Time) {
		if want := j.Key + strconv.Itoa(next[j.Key]); j.Value != want || j.Deliveries != 1 {
			q.Errorf("received %+v, want %s", j, want)
		}
		next[j.Key]++
	})
	if entries := q.entries(""); len(entries) != 2 {
		q.Errorf("%d records take state, want 2", len(entries))
	}
	q.settle("ack", first[0])
	q.wantNone()
}

func dueTimes(q *queue) { dueTimesWith(q, 600, 300*time.Millisecond, 300*time.Millisecond) }

// dueTimesWith checks that none of n records, which become due evenly over spread, is early (Q7).
func dueTimesWith(q *queue, n int, delay, spread time.Duration) {
	q.create(`"lease":"1h"`)
	steps := max(n/500, 10)
	start := time.Now().Add(delay)
	for step := range steps {
		due := start.Add(spread * time.Duration(step) / time.Duration(steps)).UnixMilli()
		q.produceMany(fmt.Sprint("deliverAt=", due), n/steps, func(i int) string { return fmt.Sprintf("k%d-%d", i, step) })
	}
	var late []time.Duration
	q.drain(n, func(j job, received time.Time) {
		due, _ := strconv.ParseInt(j.header("skein-deliver-at"), 10, 64)
		late = append(late, received.Sub(time.UnixMilli(due)))
	})
	if slices.Sort(late); late[0] < 0 {
		q.Errorf("a record came %v early", -late[0])
	}
}

// Retention dead-letters the delivered and delayed records, and counts the others as lost.
func retention(q *queue) {
	q.create(`"maxDeliveries":0`)
	q.produce("partition=0&delay=1h", "delayed1")
	q.produce("partition=0", "failed1", "unread1")
	q.settle("nack?delay=1h", q.takeOne("failed1", 1))
	q.want(200, "PATCH /v1/topics/$Q", `{"config":{"retentionMs":1000,"retainUnsettled":false}}`)
	q.letters().take("", "delayed1", "failed1")
	q.awaitCounts("dead=2 lost=1")
	q.wantNone()
}

func TestSoak(t *testing.T) {
	if !soak {
		t.Skip("set SKEIN_SOAK=1")
	}
	runScenarios(t, 3, map[string]func(*queue){
		"retention": retention,
		"no stall":  func(q *queue) { noStallWith(q, 200_000, 100_000) },
		"due times": func(q *queue) { dueTimesWith(q, 100_000, 10*time.Second, 20*time.Second) },
	})
}
