// Package stopwatch lets one goroutine see how long another has been inside an operation.
package stopwatch

import (
	"sync"
	"time"
)

// Stopwatch times one operation at a time. The zero value is stopped.
type Stopwatch struct {
	mu    sync.Mutex
	began time.Time // zero while stopped
}

// Start begins an operation.
func (s *Stopwatch) Start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Now()
}

// Stop ends the operation and returns its duration.
func (s *Stopwatch) Stop() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	took := time.Since(s.began)
	s.began = time.Time{}
	return took
}

// Elapsed returns the age of the running operation, or 0 if there is none.
func (s *Stopwatch) Elapsed() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began.IsZero() {
		return 0
	}
	return time.Since(s.began)
}
