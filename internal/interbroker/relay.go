package interbroker

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// A broker that cannot reach a peer connects to it through a third broker (O23). The relay only copies
// bytes, so TLS, hellos and pings remain end to end, and no other package sees a difference.
//
// Moving the ranges to a broker that both reach would not be enough: changes of topics, accounts and
// groups are announced to every broker.
const (
	relayPurpose = "relay"
	// maxRelayed limits the connections that a broker relays for one peer.
	maxRelayed = 1024
	// routingVersion is the first protocol version with relays and probes.
	routingVersion = int(topology.Level7) + 1
)

// route is a way to reach a peer.
type route struct {
	to   topology.Ordinal
	host string
	via  *link // to the relay; nil for a direct route
}

func (r route) isRelayed() bool { return r.via != nil }

// relayTarget is where the dialer of a relay wants to connect.
type relayTarget struct {
	To   topology.Ordinal `json:"to"`
	Port int              `json:"port"`
}

// canRelay reports whether a session, which may be nil, can be one of the two hops of a route.
func (s *session) canRelay() bool {
	return s != nil && !s.route.isRelayed() && s.version >= routingVersion
}

// thirdBroker returns a session with a peer other than l's, each in turn, or nil if none can relay.
func (l *link) thirdBroker() *session {
	var candidates []*session
	for _, o := range l.peers.peersUp() {
		s := l.peers.sessionOf(o)
		if o != l.to && s.canRelay() {
			candidates = append(candidates, s)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return candidates[l.turn.Add(1)%uint32(len(candidates))]
}

// findRelayed tries to connect through one other broker. It returns nil if that fails.
func (l *link) findRelayed() *session {
	third := l.thirdBroker()
	if third == nil {
		return nil
	}
	direct := l.directRoute()
	relayed := direct
	relayed.via = l.peers.link(third.info.Ordinal)
	if !relayed.isRelayed() || !l.probe(l.peers.ctx, relayed) {
		return nil
	}
	// The peer runs, but it may have started only after the last direct attempt.
	for _, r := range []route{direct, relayed} {
		s, err := l.connect(r, l.peers.cfg.FailureTimeout)
		if err == nil {
			return s
		}
	}
	return nil
}

// dialThrough returns a connection that the peer of l relays to a target.
func (l *link) dialThrough(ctx context.Context, target relayTarget) (net.Conn, error) {
	s := l.session()
	if !s.canRelay() {
		return nil, errors.New("the relay is down")
	}
	h := l.peers.hello.greet(l.to)
	h.Purpose = relayPurpose
	h.Target = &target
	nc, in, _, err := l.peers.exchangeDataHellos(ctx, s.route, s.info, h)
	if err != nil {
		return nil, errors.New("relay: " + err.Error()) // its type must not pass for the target's response
	}
	in.free()
	return relayedConn{nc, in.r}, nil
}

// relayedConn hides the type of a hop's connection, so that no writer bypasses the hop's TLS.
type relayedConn struct {
	net.Conn
	in io.Reader // includes the bytes that arrived together with the relay's hello
}

func (c relayedConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// CloseWrite half-closes the connection, as tunnels require.
func (c relayedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return c.Close()
}

// serveRelay connects an admitted peer to its target. If it cannot, it sends no hello.
func (srv *server) serveRelay(nc *accepted, from topology.BrokerInfo, target relayTarget) {
	source := srv.peers.link(from.Ordinal)
	onward := srv.peers.link(target.To)
	isPeerPort := target.Port == srv.cfg.GossipPort || target.Port == srv.cfg.DataPort
	if source == nil || onward == nil || !isPeerPort {
		return
	}
	s := onward.session()
	relayed := source.relayed.Add(1)
	defer source.relayed.Add(-1)
	if !s.canRelay() || relayed > maxRelayed {
		return
	}
	onward.doubtPath() // the fault may be at the target

	ctx, cancel := context.WithTimeout(srv.ctx, srv.cfg.FailureTimeout)
	defer cancel()
	out, err := srv.opt.Dial(ctx, discovery.Join(s.route.host, target.Port))
	if err != nil {
		return
	}
	defer srv.accepted.addTunnel(out, s.info)()
	if err := writeHello(nc, srv.hello.greet(from.Ordinal)); err != nil {
		return
	}
	_ = nc.SetDeadline(time.Time{})
	srv.accepted.introduced(nc)
	srv.metrics.relaying.Inc()
	defer srv.metrics.relaying.Dec()
	srv.serveTunnel(nc, from, func(in net.Conn) { copyBothWays(relayedConn{in, in}, relayedConn{out, out}) })
}

// copyBothWays returns when the target has closed or either connection has failed.
func copyBothWays(dialer, target relayedConn) {
	var back sync.WaitGroup
	defer back.Wait()
	back.Go(func() {
		_, _ = io.Copy(dialer, target)
		_ = dialer.Close()
	})
	if _, err := io.Copy(target, dialer); err != nil {
		_ = target.Close()
	} else {
		_ = target.CloseWrite()
	}
}

// PathFault describes a running peer to which the direct path does not work.
type PathFault struct {
	Peer    topology.Ordinal
	Relayed bool // otherwise the peer counts as down
	Via     topology.Ordinal

	// TLSError is set if the path was given up because TLS handshakes with the peer fail.
	TLSError string
}

// PathFaults implements Gossiper.
func (g *gossiper) PathFaults() (faults []PathFault) {
	for _, l := range g.peers.allLinks() {
		s := l.session()
		switch {
		case s != nil && s.route.isRelayed():
			faults = append(faults, PathFault{Peer: l.to, Relayed: true, Via: s.route.via.to})
		case l.isPathBroken():
			faults = append(faults, PathFault{Peer: l.to})
		}
	}
	return faults
}
