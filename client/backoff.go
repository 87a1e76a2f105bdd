package client

import (
	"context"
	"math/rand/v2"
	"net/http"
	"time"
)

// backoff is how long to wait before one more attempt: twice as long each time, between half of it and all of it, so that
// many clients do not come back at once. The zero backoff starts at 20 ms and ends at 2 s.
type backoff struct {
	first, most time.Duration
	failures    int
}

// next returns the delay before the next attempt. After a quota or rate limit it is at least Retry-After.
func (b *backoff) next(err error) time.Duration {
	first, most := b.first, b.most
	if first == 0 {
		first = 20 * time.Millisecond
	}
	if most == 0 {
		most = 2 * time.Second
	}
	d := min(first<<min(b.failures, 20), most)
	b.failures++
	d = d/2 + rand.N(d/2+1)
	if asked := retryAfter(err); isStatus(err, http.StatusTooManyRequests) && reasonOf(err) != "busy" {
		d += asked
	} else if asked > 0 {
		// A full buffer or a failover usually clears sooner than the whole seconds in the header.
		d = max(d, min(asked, most)/4)
	}
	return d
}

// reset is told of a success.
func (b *backoff) reset() { b.failures = 0 }

// wait pauses for next and returns early, with its error, when ctx ends.
func (b *backoff) wait(ctx context.Context, err error) error { return pause(ctx, b.next(err)) }

// pause waits for d or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
