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

// NextWithin is like Next, but jitters downward by up to half, so the delay never exceeds Max.
func (b *Backoff) NextWithin() time.Duration {
	b.last = max(b.Min, min(2*b.last, b.Max))
	return b.last/2 + rand.N(b.last/2+1)
}

// AtMax reports whether the delays have stopped growing.
func (b *Backoff) AtMax() bool { return b.last == b.Max }

// Reset restarts the delays at Min.
func (b *Backoff) Reset() { b.last = 0 }
