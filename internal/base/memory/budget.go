package memory

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// ErrBusy means that a reservation does not fit now. It may fit once others have been released.
var ErrBusy = errors.New("memory budget exhausted")

// Budget counts reserved bytes against Limit, which must not change after first use. It is safe for
// concurrent use.
type Budget struct {
	Limit   int64
	used    atomic.Int64
	waiting atomic.Int32 // goroutines in Wait

	mu    sync.Mutex
	freed chan struct{} // under mu: closed by Release while there are waiters
}

// Reserve takes n bytes, or nothing and returns ErrBusy.
func (b *Budget) Reserve(n int64) error { return b.Grow(0, n) }

// Grow is Reserve for a caller that already holds some bytes. The only holder may exceed the limit,
// since no retry could do better.
func (b *Budget) Grow(held, n int64) error {
	for {
		used := b.used.Load()
		if used+n > b.Limit && used != held {
			return fmt.Errorf("%w: %d of %d bytes are held by requests in flight", ErrBusy, used, b.Limit)
		}
		if b.used.CompareAndSwap(used, used+n) {
			return nil
		}
	}
}

// Release returns n bytes to the budget.
func (b *Budget) Release(n int64) {
	if n == 0 {
		return
	}
	b.used.Add(-n)
	if b.waiting.Load() == 0 {
		return
	}
	b.mu.Lock()
	if b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
	b.mu.Unlock()
}

// Wait is Reserve, but waits until limit expires or ctx ends for bytes to be released.
func (b *Budget) Wait(ctx context.Context, n int64, limit time.Duration) error {
	err := b.Reserve(n)
	if err == nil {
		return nil
	}
	b.waiting.Add(1)
	defer b.waiting.Add(-1)
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		b.mu.Lock()
		if b.freed == nil {
			b.freed = make(chan struct{})
		}
		freed := b.freed
		b.mu.Unlock()
		if err = b.Reserve(n); err == nil {
			return nil
		}
		select {
		case <-freed:
		case <-timer.C:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

// Used returns the bytes currently reserved.
func (b *Budget) Used() int64 { return b.used.Load() }
