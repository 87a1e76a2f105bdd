package main

import (
	"context"
	"sync"
	"time"
)

// A round is one measurement of a workload on a system.
type round struct {
	workload
	cluster  *cluster
	driver   driver
	pool     *pool
	topic    topic
	window   time.Duration
	backlog  int // records in the topic beforehand
	queued   int // POSTs that may wait for a connection
	slowdown int // divides the rate of a cloud workload
}

// tasks runs the producers and consumers of a round. The first failure cancels their context, and
// sleep and await return it.
type tasks struct {
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
}

func newTasks(ctx context.Context) (context.Context, *tasks) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &tasks{cancel: cancel}
}

func (t *tasks) start(f func() error) { t.running.Go(func() { t.check(f()) }) }

func (t *tasks) check(err error) {
	if err != nil {
		t.cancel(err)
	}
}

func (t *tasks) stop() {
	t.cancel(nil)
	t.running.Wait()
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return context.Cause(ctx)
}

// await polls a condition until it holds or ctx is done.
func await(ctx context.Context, condition func() bool) error {
	for !condition() && sleep(ctx, 20*time.Millisecond) == nil {
	}
	return context.Cause(ctx)
}
