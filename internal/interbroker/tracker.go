package interbroker

import "sync"

// tracker counts goroutines, and starts none once it is closed.
type tracker struct {
	mu      sync.Mutex
	closed  bool           // under mu
	running sync.WaitGroup // added to only under mu, before close
}

// start runs fn in a goroutine, unless the tracker is closed.
func (t *tracker) start(fn func()) bool {
	if !t.enter() {
		return false
	}
	go func() {
		defer t.leave()
		fn()
	}()
	return true
}

func (t *tracker) enter() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.running.Add(1)
	return true
}

func (t *tracker) leave() { t.running.Done() }

// close waits for all goroutines.
func (t *tracker) close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.running.Wait()
}
