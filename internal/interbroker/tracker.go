package interbroker

import "sync"

// tracker counts goroutines, and starts none once it is closed.
type tracker struct {
	mu     sync.Mutex
	idle   sync.Cond // on mu
	count  int       // under mu
	closed bool      // under mu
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
	t.count++
	return true
}

func (t *tracker) leave() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count--
	if t.count == 0 {
		t.idle.Broadcast()
	}
}

// close waits for all goroutines.
func (t *tracker) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	for t.count > 0 {
		t.idle.Wait()
	}
}
