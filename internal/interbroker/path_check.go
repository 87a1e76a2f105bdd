package interbroker

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Pings are small and use the gossip port, so they can succeed on a path that carries no work, as with
// a wrong MTU, a filtered data port, or a certificate that has expired since the connection was made.
// Work that hangs or fails starts a check of the path (O23):
//
//  1. A probe exchanges large hellos on a new connection to the data port. It needs no disk, so it
//     tells a broken path from a peer that is slow to do the work.
//  2. The path is broken if two probes fail while the peer responds to pings, and a probe of another
//     peer succeeds between them. A fault of all paths thus disconnects no broker, even as it ends.
//  3. Direct connections with that incarnation are then closed and rejected, until a probe succeeds.
//     The peer is reached through a relay, or else counts as down.
//
// Probing all the time would be simpler, but would cost an idle cluster gigabytes a day.
const (
	probePurpose = "probe"
	probeBytes   = 12 << 10 // more than a jumbo frame, and less than TCP's initial window

	// probeRoundTrips extends the timeout of a probe on a slow network.
	probeRoundTrips = 4
	// hungPings is how many pings may overtake a frame before the path is checked.
	hungPings = 3
	// passesToReturn is how many consecutive checks of the direct path end the use of a relay.
	passesToReturn = 5
)

// requestPathCheck wakes checkPath. It does not block.
func (rp *remotePeer) requestPathCheck() { wait.Signal(rp.pathCheck) }

// pinged records a successful ping, and looks for frames that it has overtaken.
func (rp *remotePeer) pinged(took time.Duration) {
	rp.responses.Add(1)
	rp.roundTrip.Store(int64(took))
	for p := range rp.data {
		c := rp.data[p].conn.Load()
		if c == nil {
			continue
		}
		if pings := c.unanswered.Load(); pings > hungPings {
			c.unanswered.Store(0)
			rp.requestPathCheck()
		} else if pings > 0 {
			c.unanswered.CompareAndSwap(pings, pings+1)
		}
	}
}

func (rp *remotePeer) isPathBroken() bool {
	_, broken := rp.peers.brokenPaths.Load(rp.to)
	return broken
}

// directRoute returns the route to the peer's current address.
func (rp *remotePeer) directRoute() route {
	if s := rp.session(); s != nil && !s.route.isRelayed() {
		return s.route
	}
	host, _ := rp.peers.host(rp.to)
	return route{to: rp.to, host: host}
}

// checkPath checks the direct path on request, and while it is not in use, until ctx ends.
func (rp *remotePeer) checkPath(ctx context.Context) {
	defer rp.peers.brokenPaths.Delete(rp.to)
	for {
		select {
		case <-rp.pathCheck:
		case <-ctx.Done():
			return
		}
		rp.awaitDirectPath(ctx)

		peer, _ := rp.state()
		direct := rp.directRoute()
		if rp.carriesNoWork(ctx, direct) {
			rp.avoidPath(ctx, peer, direct)
		}
		wait.Sleep(ctx, rp.peers.cfg.FailureTimeout/2)
	}
}

// carriesNoWork performs step 2.
func (rp *remotePeer) carriesNoWork(ctx context.Context, direct route) bool {
	if !rp.carriesOnlyPings(ctx, direct) {
		return false
	}
	third, ok := rp.thirdBroker()
	anotherPathWorks := ok && rp.probe(ctx, third)
	if !anotherPathWorks {
		return false
	}
	return rp.carriesOnlyPings(ctx, direct)
}

// carriesOnlyPings reports whether a probe fails while the peer responds. The failure detector handles a
// peer that does not.
func (rp *remotePeer) carriesOnlyPings(ctx context.Context, direct route) bool {
	responses := rp.responses.Load()
	earliestEnd := time.Now().Add(rp.peers.cfg.FailureTimeout)
	if rp.probe(ctx, direct) {
		return false
	}
	running := wait.Sleep(ctx, time.Until(earliestEnd))
	if s := rp.session(); s != nil && s.route.isRelayed() {
		return false // the responses came through a relay, which must not be interrupted
	}
	return running && rp.responses.Load() != responses
}

// avoidPath performs step 3. It also returns when the peer has stopped or restarted.
func (rp *remotePeer) avoidPath(ctx context.Context, peer topology.BrokerInfo, direct route) {
	rp.peers.brokenPaths.Store(rp.to, peer.Run)
	rp.peers.log.Warn().Int("peer", int(rp.to)).Msg("path to peer carries pings but no data; closing its connections")
	rp.peers.disconnect(rp.to)
	for wait.Sleep(ctx, rp.peers.cfg.FailureTimeout) {
		current, _ := rp.state()
		if rp.stopped.Load() || !sameRun(current, peer) || rp.probe(ctx, direct) {
			break
		}
	}
	rp.peers.brokenPaths.Delete(rp.to)
	rp.dialNow()
}

// awaitDirectPath ends a relayed session once the direct path works reliably. It returns when there is
// no such session.
func (rp *remotePeer) awaitDirectPath(ctx context.Context) {
	for passes := 0; ctx.Err() == nil; wait.Sleep(ctx, rp.peers.cfg.FailureTimeout) {
		s := rp.session()
		if s == nil || !s.route.isRelayed() {
			return
		}
		passes++
		if !rp.worksDirectly(ctx) {
			passes = 0
		}
		if passes == passesToReturn {
			s.kill(downClosed)
			passes = 0
		}
	}
}

// worksDirectly tries both ports.
func (rp *remotePeer) worksDirectly(ctx context.Context) bool {
	direct := rp.directRoute()
	s, err := rp.connect(ctx, direct, rp.peers.cfg.FailureTimeout)
	if err != nil {
		return false
	}
	s.close()
	return rp.probe(ctx, direct)
}

// probe reports whether a route carries large messages to the data port and back.
func (rp *remotePeer) probe(ctx context.Context, r route) bool {
	hs := rp.peers.hello
	timeout := hs.cfg.FailureTimeout*3/2 + probeRoundTrips*time.Duration(rp.roundTrip.Load())
	err := hs.dial(ctx, r, hs.cfg.DataPort, timeout, func(_ context.Context, nc net.Conn, r route) error {
		defer func() { _ = nc.Close() }()
		if err := writeHello(nc, hs.probeHello(r.to)); err != nil {
			return err
		}
		_, err := readHello(newHelloReader(nc))
		return err
	})
	return err == nil
}

func (hs *handshaker) probeHello(to topology.Ordinal) hello {
	h := hs.greet(to)
	h.Purpose = probePurpose
	h.Padding = strings.Repeat(" ", probeBytes)
	return h
}
