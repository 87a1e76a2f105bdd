package interbroker

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/certs"
	"github.com/skeinmq/skein/internal/topology"
)

// dial connects to a port of a peer. If TLS is optional, it falls back to plaintext for a peer that
// does not speak TLS, but not for one with an invalid certificate.
func (g *gossiper) dial(ctx context.Context, to topology.Ordinal, addr string) (net.Conn, error) {
	nc, err := g.dialTCP(ctx, addr)
	if err != nil || !g.opt.TLS.Enabled() {
		return nc, err
	}
	secured, err := g.opt.TLS.Client(ctx, nc)
	switch {
	case err == nil:
		return secured, nil
	case ctx.Err() != nil:
		return nil, err
	case g.opt.TLS.Optional && errors.Is(err, certs.ErrPlaintext):
		return g.dialTCP(ctx, addr)
	}
	no := &refusal{reason: reasonTLS, detail: clip(err.Error())}
	g.refused(to, addr, no)
	return nil, no
}

func (g *gossiper) dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	nc, err := g.opt.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return g.tune(nc), nil
}

// secure adds TLS to an accepted connection, if it is enabled.
func (g *gossiper) secure(nc net.Conn) net.Conn {
	if !g.opt.TLS.Enabled() {
		return nc
	}
	return g.opt.TLS.Server(nc)
}

// handshake completes TLS on an accepted connection, and reports whether to serve it. The first read
// would do so too, but without logging why a peer was rejected.
func (g *gossiper) handshake(c *accepted) bool {
	secured, ok := c.Conn.(*certs.Conn)
	if !ok {
		return true
	}
	defer time.AfterFunc(5*g.cfg.FailureTimeout, func() { _ = c.Close() }).Stop()
	err := secured.Handshake()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		g.refused(-1, c.RemoteAddr().String(), &refusal{reason: reasonTLS, detail: clip(err.Error())})
	}
	return err == nil
}
