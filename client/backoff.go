package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/http"
	"time"
)

// backoff computes retry delays. The delay doubles after each failure, and is drawn from its upper
// half so that clients do not retry in step. The zero value starts at 20 ms and is capped at 2 s.
type backoff struct {
	initial, limit time.Duration
	failures       int
}

// next returns the delay before the next attempt. After a quota or rate limit it is at least Retry-After.
func (b *backoff) next(err error) time.Duration {
	first := cmp.Or(b.initial, 20*time.Millisecond)
	limit := cmp.Or(b.limit, 2*time.Second)
	d := min(first<<min(b.failures, 20), limit)
	b.failures++
	d = d/2 + rand.N(d/2+1)
	if requested := rejectionIn(err).RetryAfter; isStatus(err, http.StatusTooManyRequests) && reasonOf(err) != "busy" {
		d += requested
	} else if requested > 0 {
		// A full buffer or a failover usually clears sooner than the whole seconds in the header.
		d = max(d, min(requested, limit)/4)
	}
	return d
}

// reset returns to the initial delay after a success.
func (b *backoff) reset() { b.failures = 0 }

// wait sleeps for the next delay. It returns the context's error if ctx ends first.
func (b *backoff) wait(ctx context.Context, err error) error { return pause(ctx, b.next(err)) }

// pause waits for d or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// trySend sends v unless that would block.
func trySend[T any](ch chan<- T, v T) {
	select {
	case ch <- v:
	default:
	}
}
