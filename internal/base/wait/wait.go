// Package wait provides interruptible sleeps and retry backoff.
package wait

import (
	"context"
	"slices"
	"time"
)

// For waits up to d for a receive from ch, and reports whether it happened.
func For(ch <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ch:
		return true
	case <-timer.C:
		return false
	}
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return !For(ctx.Done(), d) }

// Signal fills ch, which has capacity 1, without blocking.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// UntilAligned returns the time until the wall clock shows a multiple of d. With periodic work aligned
// across the cluster, an idle broker wakes once for its own timers and its peers' messages.
func UntilAligned(d time.Duration) time.Duration {
	rest := d - time.Duration(time.Now().UnixNano()%int64(d))
	if rest < d/4 { // the timer fired slightly early
		rest += d
	}
	return rest
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
