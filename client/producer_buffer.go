package client

import (
	"context"
	"fmt"
	"slices"
)

// recordCost approximates the memory that a buffered record needs beyond its data.
const recordCost = 48

// bufferLimit bounds the bytes of unacknowledged records. Waiters are served in arrival order.
// Producer.mu guards it.
type bufferLimit struct {
	limit, used int
	waiting     []*bufferWaiter // oldest first
}

type bufferWaiter struct {
	cost     int
	ready    chan struct{} // closed when the space is acquired or the producer is closed
	acquired bool
}

// tryAcquire reserves space if it is free and nobody is waiting. A record larger than the limit
// fits into an empty buffer.
func (r *bufferLimit) tryAcquire(cost int) bool {
	if len(r.waiting) > 0 || !r.fits(cost) {
		return false
	}
	r.used += cost
	return true
}

func (r *bufferLimit) fits(cost int) bool { return r.used == 0 || r.used+cost <= r.limit }

// release frees space and grants it to waiters.
func (r *bufferLimit) release(cost int) {
	r.used -= cost
	n := 0
	for _, w := range r.waiting {
		if !r.fits(w.cost) {
			break
		}
		r.used += w.cost
		w.acquired = true
		close(w.ready)
		n++
	}
	r.waiting = slices.Delete(r.waiting, 0, n)
}

// close wakes all waiters without granting them space.
func (r *bufferLimit) close() {
	for _, w := range r.waiting {
		close(w.ready)
	}
	r.waiting = nil
}

// awaitBuffer waits until it has reserved space for a record. p.mu must be held, and is released
// while waiting.
func (p *Producer) awaitBuffer(ctx context.Context, cost int) error {
	w := &bufferWaiter{cost: cost, ready: make(chan struct{})}
	p.buffer.waiting = append(p.buffer.waiting, w)
	p.mu.Unlock()
	select {
	case <-w.ready:
		p.mu.Lock()
		if !w.acquired {
			return fmt.Errorf("client: send: %w", ErrClosed)
		}
		return nil
	case <-ctx.Done():
		p.mu.Lock()
		if w.acquired {
			p.buffer.release(cost)
		} else if i := slices.Index(p.buffer.waiting, w); i >= 0 {
			p.buffer.waiting = slices.Delete(p.buffer.waiting, i, i+1)
			p.buffer.release(0) // a smaller waiter behind it may fit
		}
		return fmt.Errorf("client: wait for buffer space (%d of %d bytes are unacknowledged): %w", p.buffer.used, p.buffer.limit, context.Cause(ctx))
	}
}
