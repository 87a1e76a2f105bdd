package wait

import (
	"math/rand/v2"
	"time"
)

// Backoff computes retry delays that double from Min to Max.
type Backoff struct {
	Min, Max time.Duration
	last     time.Duration
}

// Next returns the next delay, or retryAfter if that is longer. It adds up to 25% of jitter so that
// clients do not retry in lockstep.
func (b *Backoff) Next(retryAfter time.Duration) time.Duration {
	b.last = max(b.Min, min(2*b.last, b.Max))
	delay := max(b.last, retryAfter)
	return delay + rand.N(delay/4+1)
}

// Reset restarts the delays at Min.
func (b *Backoff) Reset() { b.last = 0 }
