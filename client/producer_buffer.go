package client

import (
	"context"
	"fmt"
	"slices"
)

// recordCost is what a record takes beside its bytes, about.
const recordCost = 48

// room bounds the bytes that are not answered yet. Who waits gets room in the order of coming. It is under Producer.mu.
type room struct {
	most, taken int
	waiting     []*roomWaiter // oldest first
}

type roomWaiter struct {
	cost  int
	ready chan struct{} // closed when room was taken for it, or when there will be none
	has   bool
}

// take takes room where there is some and nobody waits for it. A record that is larger than all room fits into empty room.
func (r *room) take(cost int) bool {
	if len(r.waiting) > 0 || !r.fits(cost) {
		return false
	}
	r.taken += cost
	return true
}

func (r *room) fits(cost int) bool { return r.taken == 0 || r.taken+cost <= r.most }

// give gives room back, to those that wait for it.
func (r *room) give(cost int) {
	r.taken -= cost
	n := 0
	for _, w := range r.waiting {
		if !r.fits(w.cost) {
			break
		}
		r.taken += w.cost
		w.has = true
		close(w.ready)
		n++
	}
	r.waiting = slices.Delete(r.waiting, 0, n)
}

// shut turns away who waits.
func (r *room) shut() {
	for _, w := range r.waiting {
		close(w.ready)
	}
	r.waiting = nil
}

// awaitRoom waits until room was taken for a record. p.mu is held, but not while it waits.
func (p *Producer) awaitRoom(ctx context.Context, cost int) error {
	w := &roomWaiter{cost: cost, ready: make(chan struct{})}
	p.room.waiting = append(p.room.waiting, w)
	p.mu.Unlock()
	select {
	case <-w.ready:
		p.mu.Lock()
		if !w.has {
			return fmt.Errorf("client: send: %w", ErrClosed)
		}
		return nil
	case <-ctx.Done():
		p.mu.Lock()
		if w.has {
			p.room.give(cost)
		} else if i := slices.Index(p.room.waiting, w); i >= 0 {
			p.room.waiting = slices.Delete(p.room.waiting, i, i+1)
			p.room.give(0) // a smaller one behind it may fit
		}
		return fmt.Errorf("client: wait for buffer space (%d of %d bytes are unacknowledged): %w", p.room.taken, p.room.most, context.Cause(ctx))
	}
}
