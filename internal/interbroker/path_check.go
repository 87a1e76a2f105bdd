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
	// hungPings is how many pings may overtake a frame before the path is in doubt.
	hungPings = 3
	// passesToReturn is how many consecutive checks of the direct path end the use of a relay.
	passesToReturn = 5
)

// doubtPath requests a check. It does not block.
func (l *link) doubtPath() { wait.Signal(l.doubt) }

// pinged records a successful ping, and looks for frames that it has overtaken.
func (l *link) pinged(took time.Duration) {
	l.responses.Add(1)
	l.roundTrip.Store(int64(took))
	for p := range l.data {
		c := l.data[p].conn.Load()
		if c == nil {
			continue
		}
		if pings := c.unanswered.Load(); pings > hungPings {
			c.unanswered.Store(0)
			l.doubtPath()
		} else if pings > 0 {
			c.unanswered.CompareAndSwap(pings, pings+1)
		}
	}
}

func (l *link) isPathBroken() bool {
	_, broken := l.peers.brokenPaths.Load(l.to)
	return broken
}

// directRoute returns the route to the peer's current address.
func (l *link) directRoute() route {
	if s := l.session(); s != nil && !s.route.isRelayed() {
		return s.route
	}
	host, _ := l.peers.host(l.to)
	return route{to: l.to, host: host}
}

// checkPath checks the direct path whenever it is in doubt, and while it is not in use, until ctx ends.
func (l *link) checkPath(ctx context.Context) {
	defer l.peers.brokenPaths.Delete(l.to)
	for {
		select {
		case <-l.doubt:
		case <-ctx.Done():
			return
		}
		l.awaitDirectPath(ctx)

		peer, _ := l.state()
		direct := l.directRoute()
		if l.carriesNoWork(ctx, direct) {
			l.avoidPath(ctx, peer, direct)
		}
		wait.Sleep(ctx, l.peers.cfg.FailureTimeout/2)
	}
}

// carriesNoWork performs step 2.
func (l *link) carriesNoWork(ctx context.Context, direct route) bool {
	if !l.carriesOnlyPings(ctx, direct) {
		return false
	}
	third, ok := l.thirdBroker()
	anotherPathWorks := ok && l.probe(ctx, third)
	if !anotherPathWorks {
		return false
	}
	return l.carriesOnlyPings(ctx, direct)
}

// carriesOnlyPings reports whether a probe fails while the peer responds. The failure detector handles a
// peer that does not.
func (l *link) carriesOnlyPings(ctx context.Context, direct route) bool {
	responses := l.responses.Load()
	earliestEnd := time.Now().Add(l.peers.cfg.FailureTimeout)
	if l.probe(ctx, direct) {
		return false
	}
	running := wait.Sleep(ctx, time.Until(earliestEnd))
	if s := l.session(); s != nil && s.route.isRelayed() {
		return false // the responses came through a relay, which must not be interrupted
	}
	return running && l.responses.Load() != responses
}

// avoidPath performs step 3. It also returns when the peer has stopped or restarted.
func (l *link) avoidPath(ctx context.Context, peer topology.BrokerInfo, direct route) {
	l.peers.brokenPaths.Store(l.to, peer.Run)
	l.peers.log.Warn().Int("peer", int(l.to)).Msg("path to peer carries pings but no data; closing its connections")
	l.peers.disconnect(l.to)
	for wait.Sleep(ctx, l.peers.cfg.FailureTimeout) {
		current, _ := l.state()
		if l.stopped.Load() || !sameRun(current, peer) || l.probe(ctx, direct) {
			break
		}
	}
	l.peers.brokenPaths.Delete(l.to)
	l.dialNow()
}

// awaitDirectPath ends a relayed session once the direct path works reliably. It returns when there is
// no such session.
func (l *link) awaitDirectPath(ctx context.Context) {
	for passes := 0; ctx.Err() == nil; wait.Sleep(ctx, l.peers.cfg.FailureTimeout) {
		s := l.session()
		if s == nil || !s.route.isRelayed() {
			return
		}
		passes++
		if !l.worksDirectly(ctx) {
			passes = 0
		}
		if passes == passesToReturn {
			s.kill(downClosed)
			passes = 0
		}
	}
}

// worksDirectly tries both ports.
func (l *link) worksDirectly(ctx context.Context) bool {
	direct := l.directRoute()
	s, err := l.connect(ctx, direct, l.peers.cfg.FailureTimeout)
	if err != nil {
		return false
	}
	s.close()
	return l.probe(ctx, direct)
}

// probe reports whether a route carries large messages to the data port and back.
func (l *link) probe(ctx context.Context, r route) bool {
	hs := l.peers.hello
	timeout := hs.cfg.FailureTimeout*3/2 + probeRoundTrips*time.Duration(l.roundTrip.Load())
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
