package producing

import (
	"context"
	"sync"
)

// tasks is a bounded set of background goroutines. The zero value is ready to use.
type tasks struct {
	mu      sync.Mutex
	ctx     context.Context    // under mu: canceled by end; nil before the first task
	cancel  context.CancelFunc // under mu
	ended   bool               // under mu
	running int                // under mu
	all     sync.WaitGroup
}

// maxTasks limits concurrent tasks. Their frames are charged to the memory budget.
const maxTasks = 1 << 10

// start runs f in a goroutine. It returns false at the limit or after end.
func (t *tasks) start(f func(ctx context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended || t.running >= maxTasks {
		return false
	}
	if t.ctx == nil {
		t.ctx, t.cancel = context.WithCancel(context.Background())
	}
	ctx := t.ctx
	t.running++
	t.all.Go(func() {
		defer func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.running--
		}()
		f(ctx)
	})
	return true
}

// end cancels all tasks and waits for them.
func (t *tasks) end() {
	t.mu.Lock()
	t.ended = true
	if t.cancel != nil {
		t.cancel()
	}
	t.mu.Unlock()
	t.all.Wait()
}
