//go:build integration

package queues

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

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
