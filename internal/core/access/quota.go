package access

import (
	"maps"
	"math"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"golang.org/x/time/rate"
)

const (
	// maxBuckets bounds the principals that a byteMeter tracks.
	maxBuckets = 1 << 16
	// sweepInterval is the minimum time between evictions of full buckets.
	sweepInterval = 10 * time.Second
	// maxRetryAfter is below the shortest session timeout, so a throttled consumer stays a member.
	maxRetryAfter = 5 * time.Second
)

// byteMeter limits the byte rate of each principal with a token bucket that holds one second's
// worth. A request of any size is admitted unless the bucket is in debt, so large requests cannot
// starve, and responses can be charged once their size is known. A rate of 0 means unlimited.
type byteMeter struct {
	name string

	mu      sync.Mutex
	buckets map[string]*rate.Limiter
	swept   time.Time
}

// admit charges n bytes and returns 0, or charges nothing and returns when to try again.
func (m *byteMeter) admit(c core.Caller, perSecond int64, n int) time.Duration {
	if perSecond <= 0 {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	b := m.bucket(c.Principal, perSecond, now)
	if b == nil {
		return maxRetryAfter
	}
	if debt := -b.TokensAt(now); debt >= 1 {
		seconds := min(debt/float64(perSecond), maxRetryAfter.Seconds())
		return max(time.Duration(seconds*float64(time.Second)), time.Millisecond)
	}
	overdraw(b, now, n)
	return 0
}

// charge records n bytes that were already sent.
func (m *byteMeter) charge(c core.Caller, perSecond int64, n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if b := m.bucket(c.Principal, perSecond, now); b != nil {
		overdraw(b, now, n)
	}
}

func (m *byteMeter) throttled(delay time.Duration) error {
	return &core.Throttled{Limit: m.name, RetryAfter: delay}
}

// bucket returns the principal's bucket, or nil if there are too many. m.mu must be held.
func (m *byteMeter) bucket(principal string, perSecond int64, now time.Time) *rate.Limiter {
	if now.Sub(m.swept) >= sweepInterval { // a full bucket is equivalent to a new one
		m.swept = now
		maps.DeleteFunc(m.buckets, func(_ string, b *rate.Limiter) bool { return b.TokensAt(now) >= float64(b.Burst()) })
	}
	b, limit := m.buckets[principal], rate.Limit(perSecond)
	switch {
	case b == nil && len(m.buckets) < maxBuckets:
		b = rate.NewLimiter(limit, burstOf(perSecond))
		m.buckets[principal] = b
	case b != nil && b.Limit() != limit:
		b.SetLimitAt(now, limit)
		b.SetBurstAt(now, burstOf(perSecond))
	}
	return b
}

func burstOf(perSecond int64) int { return int(min(perSecond, math.MaxInt)) }

// overdraw takes n tokens, even if that is more than the burst, which ReserveN alone rejects.
func overdraw(b *rate.Limiter, now time.Time, n int) {
	if burst := b.Burst(); n > burst {
		b.SetBurstAt(now, n)
		defer b.SetBurstAt(now, burst)
	}
	b.ReserveN(now, n)
}

// meterFetch admits one response under the fetch quota and returns a Responder that charges it. It
// lowers limits to the burst, so that one response does not cause a long pause.
func meterFetch[T any](g *Guard, c core.Caller, limits *core.FetchLimits, respond core.Responder[T]) (core.Responder[T], error) {
	gr, err := g.grantsOf(c)
	perSecond := gr.quota.FetchBytesPerSecond
	if err != nil || perSecond <= 0 {
		return respond, err
	}
	if delay := g.fetched.admit(c, perSecond, 0); delay > 0 {
		return nil, g.fetched.throttled(delay)
	}
	if burst := burstOf(perSecond); limits.MaxBytes <= 0 || limits.MaxBytes > burst {
		limits.MaxBytes = burst
	}
	return func(result *T) (int, error) {
		n, err := respond(result)
		g.fetched.charge(c, perSecond, n)
		return n, err
	}, nil
}
