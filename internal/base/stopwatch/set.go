package stopwatch

import (
	"slices"
	"sync"
	"time"
)

// Set times concurrent operations. The zero value has none.
type Set struct {
	mu      sync.Mutex
	running []time.Time // oldest first
}

// Start begins an operation, and returns the argument of its Stop.
func (s *Set) Start() (began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	began = time.Now()
	s.running = append(s.running, began)
	return began
}

// Stop ends an operation.
func (s *Set) Stop(began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.running, began)
	s.running = slices.Delete(s.running, i, i+1)
}

// Oldest returns the age of the oldest running operation, or 0 if there is none.
func (s *Set) Oldest() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.running) == 0 {
		return 0
	}
	return time.Since(s.running[0])
}
