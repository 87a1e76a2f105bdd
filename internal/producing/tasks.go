package producing

import (
	"context"
	"sync"
)

// tasks is a bounded set of background goroutines. It is safe for concurrent use.
type tasks struct {
	ctx    context.Context // canceled by end
	cancel context.CancelFunc
	slots  chan struct{} // one element for each running task

	mu  sync.Mutex // orders all.Go before all.Wait
	all sync.WaitGroup
}

func newTasks() *tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, cancel: cancel, slots: make(chan struct{}, maxTasks)}
}

// maxTasks limits the concurrent tasks of start.
const maxTasks = 1 << 10

// start runs f in a goroutine. It returns false at the limit or after end.
func (t *tasks) start(f func(ctx context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil || len(t.slots) == cap(t.slots) {
		return false
	}
	t.slots <- struct{}{}
	t.all.Go(func() {
		defer func() { <-t.slots }()
		f(t.ctx)
	})
	return true
}

// startCharged is start for a task whose memory is reserved. Its pool bounds such tasks, so they
// take no slot from the loads that they wait for.
func (t *tasks) startCharged(f func(ctx context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.all.Go(func() { f(t.ctx) })
	return true
}

// end cancels all tasks and waits for them.
func (t *tasks) end() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.all.Wait()
}
