package interbroker

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// dial connects to a port of a peer. If TLS is optional, it falls back to plaintext for a peer that
// does not speak TLS, but not for one with an invalid certificate.
func (hs *handshaker) dial(ctx context.Context, r route, port int) (net.Conn, error) {
	nc, err := hs.dialTCP(ctx, r, port)
	if err != nil || !hs.opt.TLS.Enabled() {
		return nc, err
	}
	secured, err := hs.opt.TLS.Client(ctx, nc)
	switch {
	case err == nil:
		return secured, nil
	case ctx.Err() != nil:
		return nil, err
	case hs.opt.TLS.Optional && errors.Is(err, certs.ErrPlaintext):
		return hs.dialTCP(ctx, r, port)
	}
	no := &refusal{reason: reasonTLS, detail: clip(err.Error())}
	hs.refused(r.to, discovery.Join(r.host, port), no)
	return nil, no
}

func (hs *handshaker) dialTCP(ctx context.Context, r route, port int) (net.Conn, error) {
	if r.isRelayed() {
		return r.via.dialThrough(ctx, relayTarget{To: r.to, Port: port})
	}
	nc, err := hs.opt.Dial(ctx, discovery.Join(r.host, port))
	if err != nil {
		return nil, err
	}
	return hs.tune(nc), nil
}

// secure adds TLS to an accepted connection, if it is enabled.
func (hs *handshaker) secure(nc net.Conn) net.Conn {
	if !hs.opt.TLS.Enabled() {
		return nc
	}
	return hs.opt.TLS.Server(nc)
}

// handshake completes TLS on an accepted connection, and reports whether to serve it. The first read
// would do so too, but without logging why a peer was rejected.
func (hs *handshaker) handshake(c *accepted) bool {
	secured, ok := c.Conn.(*certs.Conn)
	if !ok {
		return true
	}
	defer time.AfterFunc(5*hs.cfg.FailureTimeout, func() { _ = c.Close() }).Stop()
	err := secured.Handshake()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		hs.refused(-1, c.RemoteAddr().String(), &refusal{reason: reasonTLS, detail: clip(err.Error())})
	}
	return err == nil
}

// TLSFailures implements Gossiper.
func (g *gossiper) TLSFailures() map[topology.Ordinal]string {
	failures := map[topology.Ordinal]string{}
	for _, l := range g.peers.allLinks() {
		if no := l.refusal.Load(); no != nil && no.reason == reasonTLS {
			failures[l.to] = no.detail
		}
	}
	return failures
}
