package interbroker

import (
	"context"
	"sync"
)

const (
	// maxStreams is how many requests a broker accepts at once on one connection. Most of them are parked
	// for waiting clients, whose shares bound them much earlier.
	maxStreams = 1 << 16

	// reservedPerName is how many calls of each name can start whatever the others hold.
	reservedPerName = 8
	// reservedStreams covers those calls, and ownership's messages.
	reservedStreams = 1536
)

// callSlots admits the calls of services to a control connection. Clients cause most of them, in any
// number, and must displace neither ownership's messages nor the calls that keep the cluster running:
//
//   - Ownership's messages take no slot, and the slots leave streams for them.
//   - Each name has a few slots of its own, and may hold half of the shared ones.
//   - Only a few large bodies are in flight. The peer reads maxLarge at a time, so more would use up the
//     connection's flow-control window.
//
// A call without a slot waits for one until its deadline.
type callSlots struct {
	shared, large semaphore

	mu     sync.Mutex
	byName map[string]*nameSlots
}

type nameSlots struct{ reserved, total semaphore }

type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) bool {
	select {
	case s <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s semaphore) release() { <-s }

// newCallSlots returns the slots for a connection that carries the given number of streams.
func newCallSlots(streams int) *callSlots {
	shared := streams - reservedStreams
	return &callSlots{shared: make(semaphore, shared), large: make(semaphore, maxLarge), byName: map[string]*nameSlots{}}
}

func (cs *callSlots) of(name string) *nameSlots {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byName[name] == nil {
		cs.byName[name] = &nameSlots{reserved: make(semaphore, reservedPerName), total: make(semaphore, cap(cs.shared)/2)}
	}
	return cs.byName[name]
}

// run calls send with a slot, or returns false if ctx ends first.
func (cs *callSlots) run(ctx context.Context, name string, bodyBytes int, send func()) bool {
	own := cs.of(name)
	if !own.total.acquire(ctx) {
		return false
	}
	defer own.total.release()
	select {
	case own.reserved <- struct{}{}:
		defer own.reserved.release()
	case cs.shared <- struct{}{}:
		defer cs.shared.release()
	case <-ctx.Done():
		return false
	}
	if bodyBytes > largeBody {
		if !cs.large.acquire(ctx) {
			return false
		}
		defer cs.large.release()
	}
	send()
	return true
}
