package wait

import (
	"sync"
	"time"

	"github.com/rs/zerolog"
)

const (
	streakPeriod   = 30 * time.Second
	streakFailures = 5
)

// Streak picks the log level for the failures of a background retry. Brief ones are routine, as
// during a leader change, but lasting ones must be visible. The zero value is ready for concurrent use.
type Streak struct {
	mu          sync.Mutex
	since, last time.Time
	failures    int
}

// Fail records a failure. It returns WarnLevel once for each 30 seconds of repeated failures, and
// DebugLevel otherwise.
func (s *Streak) Fail() zerolog.Level {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.last) > streakPeriod/2 {
		s.since, s.failures = now, 0
	}
	s.last = now
	if s.failures++; s.failures < streakFailures || now.Sub(s.since) < streakPeriod {
		return zerolog.DebugLevel
	}
	s.since = now
	return zerolog.WarnLevel
}
