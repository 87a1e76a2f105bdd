package queues

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// Leases, counts, due times and key order survive (Q1, Q2).
func TestRestart(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(t *testing.T, size int) {
		nodetest.Bubble(t, func(t *testing.T) {
			c := nodetest.StartCluster(t, size)
			q := newQueue(t, c, 3)
			q.create(`"ordering":"key","maxDeliveries":9`)
			var leased []job
			for p, key := range []string{"a", "b", "c"} {
				at := fmt.Sprint("partition=", p)
				q.produce(at, key+"done1", key+"failed1", key+"1", key+"2")
				q.produce(at+"&delay=1h", key+"delayed1")
				jobs := q.take("lease=1h", key+"done1", key+"failed1", key+"1")
				q.settle("ack", jobs[0])
				q.settle("nack?delay=2h&reason=broken", jobs[1])
				q.wantNone()
				leased = append(leased, jobs[2])
			}
			entries := func() (list []string) {
				for _, e := range q.entries("") {
					list = append(list, fmt.Sprint(e.Partition, e.Offset, e.State, e.Deliveries, e.Due.UnixMilli(), e.Reason))
				}
				slices.Sort(list)
				return list
			}
			before := entries()
			check := func() {
				t.Helper()
				q.wantNone()
				if after := entries(); len(before) != 9 || !slices.Equal(before, after) {
					t.Fatalf("the entries were %q, and are %q", before, after)
				}
			}
			if size > 1 {
				c.Kill(0)
				c.AwaitReady()
				check()
				c.Start(0)
				c.AwaitReady()
			}
			for i := range size {
				c.Kill(i)
			}
			for i := range size {
				c.Start(i)
			}
			c.AwaitSettled()
			check()
			q.settle("ack", leased...)
			q.take("lease=1h", "a2", "b2", "c2")
			q.awaitCounts("backlog=3 leased=3 delayed=6 acked=6")
			if s := q.status(); s.MaxDeliveries != 9 || s.Ordering != topology.OrderingKey {
				t.Errorf("the queue is %+v", s.Queue)
			}
		})
	})
}

// The only server that the client was given stops while jobs are running.
func TestWorkThroughFailover(t *testing.T) { nodetest.Bubble(t, workThroughFailover) }

func workThroughFailover(t *testing.T) {
	c := nodetest.StartCluster(t, 3)
	q, out := newQueue(t, c, 3), newQueue(t, c, 1)
	const n = 60
	q.produceMany("", n, func(i int) string { return fmt.Sprintf("k%d-1", i) })
	started, stopped := make(chan struct{}), make(chan struct{})
	start := sync.OnceFunc(func() { close(started) })
	stop := q.work(q.client(c.URL(0)), client.WorkConfig{Concurrency: 8}, func(ctx context.Context, j *client.Job) error {
		start()
		<-stopped
		return j.Ack(ctx, client.Record{Topic: out.name, Value: j.Value})
	})
	<-started
	c.Kill(0)
	close(stopped)
	c.AwaitReady()
	q.awaitCounts(fmt.Sprint("acked=", n))
	stop()
	seen := map[string]bool{}
	out.drain(n, func(j job, _ time.Time) { seen[j.Value] = true })
	if out.wantNone(); len(seen) != n {
		t.Errorf("%d of %d jobs have an output", len(seen), n)
	}
}
