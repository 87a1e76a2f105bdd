package interbroker

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A broker's idle cost follows its neighbors, the peers with which it shares a range, instead of
// the size of the cluster:
//
//   - Neighbors always have data connections, and are pinged five times per failure timeout.
//   - Other peers get a data connection on first use and lose it when it is idle. They are pinged
//     at that rate only while in use, and otherwise once per quietTimeouts.
//   - A change of leadership pings every peer once. The neighbors of a silent broker replace it, so
//     the rest of the cluster notices the failure one failure timeout later.
//
// Every peer keeps its gossip connection, whose reset reveals a killed process at once.
//
// With TLS, a peer has all connections before it is up, and keeps them. It can become a neighbor at any
// time, and a follower would take a leader that is still in its handshake for a silent one.

const quietTimeouts = 8 // failure timeouts

// dataSlot is the dialed data connection of one purpose.
type dataSlot struct {
	conn atomic.Pointer[dataConn] // nil while there is none
	used atomic.Bool              // since the last idle check
	wake chan struct{}            // signals that the connection is wanted
	// dialed is closed when the next or current first attempt to dial ends. It stays closed during
	// retries, so that callers do not wait for a peer that is unreachable.
	dialed atomic.Pointer[chan struct{}]
}

func (ps *peerSet) setNeighbors(neighbors []topology.Ordinal) {
	ps.neighbors.Store(&neighbors)
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, rp := range ps.remotes {
		rp.suspect.Store(true)
		if ps.isNeighbor(rp.to) {
			for p := range rp.data {
				rp.data[p].want()
			}
		}
	}
}

func (ps *peerSet) isNeighbor(o topology.Ordinal) bool {
	neighbors := ps.neighbors.Load()
	return neighbors == nil || slices.Contains(*neighbors, o)
}

func (s *dataSlot) want() {
	if !s.used.Load() {
		s.used.Store(true)
		wait.Signal(s.wake)
	}
}

// dataConnection returns the connection to a peer, and dials it if it was idle.
func (ps *peerSet) dataConnection(ctx context.Context, to topology.Ordinal, p Purpose) (Conn, bool) {
	rp := ps.remote(to)
	if rp == nil {
		return nil, false
	}
	slot := &rp.data[p]
	slot.want()
	if dialed := slot.dialed.Load(); dialed != nil && slot.conn.Load() == nil {
		select {
		case <-*dialed:
		case <-ctx.Done():
		}
	}
	c := slot.conn.Load()
	return c, c != nil
}

// arm makes callers wait for the next attempt to dial. The result ends that wait.
func (s *dataSlot) arm() (attempted func()) {
	dialed := make(chan struct{})
	s.dialed.Store(&dialed)
	return sync.OnceFunc(func() { close(dialed) })
}

func (rp *remotePeer) keepsDataConnections() bool {
	return rp.peers.opt.TLS.Enabled() || rp.peers.isNeighbor(rp.to)
}

// awaitHandshakes waits until the first dial of each further connection has ended, if they use TLS.
func (rp *remotePeer) awaitHandshakes(s *session) {
	if !rp.peers.opt.TLS.Enabled() {
		return
	}
	if rp.peers.forward != nil {
		if c, err := s.forwards.takeOrDial(s.ctx); err == nil { // otherwise the first request dials again
			s.forwards.release(c)
		}
	}
	for p := range rp.data {
		if dialed := rp.data[p].dialed.Load(); dialed != nil {
			select {
			case <-*dialed:
			case <-s.control.conn().dead():
			}
		}
	}
}

// dialOnDemand maintains a data connection whenever it is wanted, until ctx ends.
func (rp *remotePeer) dialOnDemand(ctx context.Context, peer topology.BrokerInfo, p Purpose, attempted func()) {
	slot := &rp.data[p]
	defer func() { attempted() }()
	for ctx.Err() == nil {
		if !slot.used.Load() && !rp.keepsDataConnections() {
			select {
			case <-slot.wake:
			case <-ctx.Done():
			}
			continue
		}
		wanted, stop := context.WithCancel(ctx)
		var keeper sync.WaitGroup
		first := attempted
		keeper.Go(func() { rp.peers.keepData(wanted, peer, p, slot, first) })
		// A former neighbor keeps its connections for a whole period, for frames in flight.
		for slot.used.Store(true); slot.used.Swap(rp.keepsDataConnections()); {
			if !wait.Sleep(ctx, rp.peers.opt.DataIdleTimeout) {
				break
			}
		}
		attempted = slot.arm()
		slot.conn.Store(nil) // callers wait for the next connection while this one closes
		stop()
		keeper.Wait()
	}
}

// pingInterval is the time between pings of a neighbor. Replication heartbeats are more frequent.
func (e *env) pingInterval() time.Duration {
	return max(e.cfg.HeartbeatInterval, e.cfg.FailureTimeout/5)
}

// schedulePings tells each remotePeer when to ping, with one timer for all of them.
func (ps *peerSet) schedulePings() {
	every := ps.pingInterval()
	quietBeats := int(quietTimeouts * ps.cfg.FailureTimeout / every)
	for beat := 1; wait.Sleep(ps.ctx, wait.UntilAligned(every)); beat++ {
		ps.mu.Lock()
		for _, rp := range ps.remotes {
			if rp.suspect.Swap(false) || rp.calls.Load() > 0 || ps.isNeighbor(rp.to) || beat%quietBeats == 0 {
				wait.Signal(rp.ping)
			}
		}
		ps.mu.Unlock()
	}
}

// beginCall has a peer pinged until end is called, so that its failure ends the call.
func (ps *peerSet) beginCall(to topology.Ordinal) (end func()) {
	rp := ps.remote(to)
	if rp == nil {
		return func() {}
	}
	rp.calls.Add(1)
	return func() { rp.calls.Add(-1) }
}
