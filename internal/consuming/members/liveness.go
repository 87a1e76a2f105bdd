package members

import (
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

// liveness tracks the requests of a consumer, to decide when its session expires.
type liveness struct {
	mu       sync.Mutex    // no other lock is acquired under it
	timeout  time.Duration // requested by the consumer; 0 selects the broker's
	lastSeen time.Time     // last known request to any broker
	direct   time.Time     // last request that the client sent to this broker; zero if none
	reported time.Time     // the value of direct that peers last received
	active   int           // requests in progress
	own      int           // those of them that were not proxied
}

// record notes a request that starts (delta 1), ends (-1) or has no duration (0).
func (l *liveness) record(now time.Time, direct bool, delta int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastSeen = now
	l.active += delta
	if direct {
		l.direct = now
		l.own += delta
	}
}

// seenElsewhere notes a request that a peer reported.
func (l *liveness) seenElsewhere(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastSeen = wait.Later(l.lastSeen, at)
}

func (l *liveness) setTimeout(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timeout = d
}

func (l *liveness) last() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastSeen
}

// isIdle reports whether the session has timed out. limit is the broker's timeout.
func (l *liveness) isIdle(now time.Time, limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active == 0 && l.lastSeen.Before(now.Add(-effectiveTimeout(l.timeout, limit)))
}

// refresh counts the requests in progress as seen now. The caller holds mu.
func (l *liveness) refresh(now time.Time) {
	if l.active > 0 {
		l.lastSeen = now
	}
	if l.own > 0 {
		l.direct = now
	}
}

// describe fills in the liveness fields of m.
func (l *liveness) describe(m *Info, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh(now)
	m.IdleMS = l.timeout.Milliseconds()
	m.AgeMS = max(0, now.Sub(l.lastSeen).Milliseconds())
	m.SeenMS = -1
	if !l.direct.IsZero() {
		m.SeenMS = max(0, now.Sub(l.direct).Milliseconds())
	}
}

// takeReport reports whether peers are due an update, and marks it as sent. Updates are frequent
// enough that no peer expires the session. One more follows when the consumer goes quiet, so that
// all brokers expire it at the same time.
func (l *liveness) takeReport(now time.Time, interval, limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh(now)
	hasNews := l.direct.After(l.reported)
	isQuiet := now.Sub(l.direct) >= interval
	isDue := now.Sub(l.reported) >= effectiveTimeout(l.timeout, limit)/4
	if !hasNews || (!isQuiet && !isDue) {
		return false
	}
	l.reported = l.direct
	return true
}

// effectiveTimeout caps the requested idle timeout at limit. 0 selects limit.
func effectiveTimeout(idle, limit time.Duration) time.Duration {
	if idle == 0 {
		return limit
	}
	return min(idle, limit)
}
