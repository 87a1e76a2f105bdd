package interbroker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A tunnel is a connection to the data port that carries unframed bytes after the hellos. Unlike
// data connections, a peer may have many, and their handler limits the number.
const tunnelPurpose = "tunnel"

// maxTunnelDials limits the concurrent dials to one peer, so that a burst of tunnels does not push
// other connections out of its maxStrangers.
const maxTunnelDials = 4

// HandleTunnel implements Gossiper.
func (g *gossiper) HandleTunnel(serve func(net.Conn)) { g.tunnel = serve }

// DialTunnel implements Gossiper.
func (g *gossiper) DialTunnel(ctx context.Context, to topology.Ordinal) (net.Conn, error) {
	info, up := g.peers.peer(to)
	if !up {
		return nil, fmt.Errorf("broker %d is down", to)
	}
	nc, err := g.peers.dialTunnel(ctx, info)
	if err != nil {
		return nil, err
	}
	remove, endCall := g.accepted.addTunnel(nc, tunnelEnd{peer: info}), g.peers.beginCall(to)
	context.AfterFunc(ctx, func() {
		remove()
		endCall()
	})
	if now, up := g.peers.peer(to); !up || !sameRun(now, info) { // its tunnels were cut before addTunnel
		_ = nc.Close()
		return nil, fmt.Errorf("broker %d is down", to)
	}
	return nc, nil
}

// dialTunnel waits for its turn and dials, unless the peer goes down first.
func (ps *peerSet) dialTunnel(ctx context.Context, info topology.BrokerInfo) (net.Conn, error) {
	rp := ps.remote(info.Ordinal)
	s := ps.sessionOf(info.Ordinal)
	if rp == nil || s == nil {
		return nil, fmt.Errorf("broker %d is down", info.Ordinal)
	}
	defer ps.beginCall(rp.to)()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()

	patience := ps.cfg.FailureTimeout
	if ps.opt.TLS.Enabled() {
		patience = ps.handshakeTimeout() // of the dials ahead of this one
	}
	select {
	case rp.tunnelDials <- struct{}{}:
		defer func() { <-rp.tunnelDials }()
	case <-time.After(patience):
		return nil, fmt.Errorf("too many tunnels to broker %d are being opened", rp.to)
	case <-ctx.Done():
		return nil, fmt.Errorf("open a tunnel to broker %d: %w", rp.to, ctx.Err())
	}
	nc, _, _, err := ps.greetDataPort(ctx, info, tunnelPurpose)
	ps.metrics.connect("data", err)
	return nc, err
}

// serveTunnel serves an accepted connection after the hellos. The dialer has waited for the
// response, so no bytes of the tunnel were buffered with its hello.
func (srv *server) serveTunnel(nc *accepted, from tunnelEnd, serve func(net.Conn)) {
	defer srv.accepted.addTunnel(nc.Conn, from)()
	srv.accepted.mu.Lock()
	delete(srv.accepted.conns, nc) // tunnels must not use up maxAccepted
	srv.accepted.mu.Unlock()
	serve(nc.Conn)
}

// tunnelEnd describes the other end of a tunnel.
type tunnelEnd struct {
	peer    topology.BrokerInfo
	isRelay bool // this broker only copies the bytes for two peers
}

// addTunnel has a dialed or accepted tunnel closed when its peer goes down, or by remove.
func (acc *acceptor) addTunnel(nc net.Conn, end tunnelEnd) (remove func()) {
	socket := withoutTLS(nc)
	if relayed, ok := socket.(relayedConn); ok {
		socket = withoutTLS(relayed.Conn)
	}
	// Undo tune. A client that is slow to read keeps a tunnel's window closed, which is no failure.
	if tcp, ok := socket.(*net.TCPConn); ok {
		err := errors.Join(setUserTimeout(tcp, 0), tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true}))
		if err != nil && !errors.Is(err, net.ErrClosed) {
			acc.log.Debug().Err(err).Msg("set socket options")
		}
	}
	acc.mu.Lock()
	defer acc.mu.Unlock()
	acc.tunnels[nc] = end
	if acc.ctx.Err() != nil {
		_ = nc.Close()
	}
	return func() {
		_ = nc.Close()
		acc.mu.Lock()
		defer acc.mu.Unlock()
		delete(acc.tunnels, nc)
	}
}

func withoutTLS(nc net.Conn) net.Conn {
	if secured, ok := nc.(interface{ NetConn() net.Conn }); ok {
		return secured.NetConn()
	}
	return nc
}
