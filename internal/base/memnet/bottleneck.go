package memnet

import (
	"net/netip"
	"sync"
	"time"
)

const (
	bottleneckTick = 10 * time.Millisecond
	segmentBytes   = 1400
)

// bottleneck shares a rate evenly among the streams that have bytes to send, as TCP does on a link with
// a short queue. A ping thus passes quickly while large transfers wait. Its methods need the network's
// lock.
type bottleneck struct {
	mu           *sync.Mutex
	bytesPerTick int
	waiting      []*stream // in the order of their turns
	ticking      bool
}

// Throttle makes all traffic from the senders to the receivers share a rate, until Heal. A link can
// have only one such limit in each direction.
func (n *Network) Throttle(senders, receivers []string, bytesPerSecond int) {
	n.lock()
	defer n.mu.Unlock()
	b := &bottleneck{mu: &n.mu, bytesPerTick: max(1, bytesPerSecond/int(time.Second/bottleneckTick))}
	for _, sender := range senders {
		from := netip.MustParseAddr(sender)
		for _, receiver := range receivers {
			n.link(from, netip.MustParseAddr(receiver)).bottlenecks[from] = b
		}
	}
}

func (b *bottleneck) enqueue(s *stream, p packet) {
	if len(s.queued) == 0 {
		b.waiting = append(b.waiting, s)
	}
	s.queued = append(s.queued, p)
	if !b.ticking {
		b.ticking = true
		time.AfterFunc(bottleneckTick, b.tick)
	}
}

func (b *bottleneck) tick() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.release(b.bytesPerTick)
	b.ticking = len(b.waiting) > 0
	if b.ticking {
		time.AfterFunc(bottleneckTick, b.tick)
	}
}

// release transmits up to budget bytes, one segment of each stream in turn.
func (b *bottleneck) release(budget int) {
	for budget > 0 && len(b.waiting) > 0 {
		s := b.waiting[0]
		b.waiting = b.waiting[1:]
		if s.err != nil {
			s.queued = nil
			continue
		}
		first := &s.queued[0]
		size := min(len(first.data), segmentBytes, budget)
		budget -= size
		s.transmit(packet{data: first.data[:size], eof: first.eof})
		first.data = first.data[size:]
		if len(first.data) == 0 {
			s.queued = s.queued[1:]
		}
		if len(s.queued) > 0 {
			b.waiting = append(b.waiting, s)
		}
	}
}
