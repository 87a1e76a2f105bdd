package interbroker

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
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
)

// route is a way to reach a peer.
type route struct {
	to   topology.Ordinal
	host string      // a name or an IP address
	via  *remotePeer // to the relay; nil for a direct route
}

func (r route) isRelayed() bool { return r.via != nil }

// relayTarget is where the dialer of a relay wants to connect.
type relayTarget struct {
	To   topology.Ordinal `json:"to"`
	Port int              `json:"port"`
}

// hop returns the direct route to the peer, if that can be one of the two hops of a relayed route. A
// withdrawn broker has no sessions, but still relays (O22): that needs no disk.
func (rp *remotePeer) hop() (route, bool) {
	if s := rp.session(); s != nil {
		return s.route, !s.route.isRelayed()
	}
	direct := rp.directRoute()
	eitherHasWithdrawn := rp.peers.withdrawal.Load() != nil || isWithdrawal(rp.refusal.Load())
	return direct, eitherHasWithdrawn && direct.host != ""
}

// thirdBroker returns the route to a peer other than rp's, each in turn, or false if none can relay.
func (rp *remotePeer) thirdBroker() (route, bool) {
	var candidates []route
	for _, other := range rp.peers.allRemotes() {
		r, ok := other.hop()
		if ok && other != rp {
			candidates = append(candidates, r)
		}
	}
	if len(candidates) == 0 {
		return route{}, false
	}
	slices.SortFunc(candidates, func(a, b route) int { return cmp.Compare(a.to, b.to) })
	return candidates[rp.turn.Add(1)%uint32(len(candidates))], true
}

// findRelayed tries to connect through one other broker. It returns nil if that fails.
func (rp *remotePeer) findRelayed() *session {
	third, ok := rp.thirdBroker()
	if !ok {
		return nil
	}
	direct := rp.directRoute()
	relayed := direct
	relayed.via = rp.peers.remote(third.to)
	if !relayed.isRelayed() || !rp.probe(rp.peers.ctx, relayed) {
		return nil
	}
	// The peer runs, but it may have started only after the last direct attempt.
	for _, r := range []route{direct, relayed} {
		s, err := rp.connect(rp.peers.ctx, r, rp.peers.cfg.FailureTimeout)
		if err == nil {
			return s
		}
	}
	return nil
}

// dialThrough returns a connection that the peer of rp relays to a target.
func (rp *remotePeer) dialThrough(ctx context.Context, target relayTarget) (net.Conn, error) {
	first, ok := rp.hop()
	if !ok {
		return nil, errors.New("the relay is down")
	}
	h := rp.peers.hello.greet(rp.to)
	h.Purpose = relayPurpose
	h.Target = &target
	nc, in, _, err := rp.peers.exchangeDataHellos(ctx, first, topology.BrokerInfo{Ordinal: rp.to}, h)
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
	source := srv.peers.remote(from.Ordinal)
	onward := srv.peers.remote(target.To)
	isPeerPort := target.Port == srv.cfg.GossipPort || target.Port == srv.cfg.DataPort
	if source == nil || onward == nil || !isPeerPort {
		return
	}
	second, ok := onward.hop()
	relayed := source.relayed.Add(1)
	defer source.relayed.Add(-1)
	if !ok || relayed > maxRelayed {
		return
	}
	onward.requestPathCheck() // the fault may be at the target

	ctx, cancel := context.WithTimeout(srv.ctx, srv.cfg.FailureTimeout)
	defer cancel()
	out, _, err := srv.hello.dialTCP(ctx, second, target.Port, srv.cfg.FailureTimeout)
	if err != nil {
		return
	}
	to, _ := onward.state()
	defer srv.accepted.addTunnel(out, tunnelEnd{peer: to, isRelay: true})()
	if err := writeHello(nc, srv.hello.greet(from.Ordinal)); err != nil {
		return
	}
	_ = nc.SetDeadline(time.Time{})
	srv.accepted.introduced(nc)
	srv.metrics.relaying.Inc()
	defer srv.metrics.relaying.Dec()
	srv.serveTunnel(nc, tunnelEnd{peer: from, isRelay: true}, func(in net.Conn) { copyBothWays(relayedConn{in, in}, relayedConn{out, out}) })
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
	for _, rp := range g.peers.allRemotes() {
		s := rp.session()
		switch {
		case s != nil && s.route.isRelayed():
			faults = append(faults, PathFault{Peer: rp.to, Relayed: true, Via: s.route.via.to})
		case rp.isPathBroken():
			fault := PathFault{Peer: rp.to}
			if no := rp.refusal.Load(); no != nil && no.reason == reasonTLS {
				fault.TLSError = no.detail
			}
			faults = append(faults, fault)
		}
	}
	return faults
}
