package interbroker

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/core/topology"
)

// handshakeTimeout bounds a TLS handshake on both sides. With 20 millicores, one takes seconds.
func (e *env) handshakeTimeout() time.Duration { return max(30*time.Second, 5*e.cfg.FailureTimeout) }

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
	defer time.AfterFunc(hs.handshakeTimeout(), func() { _ = c.Close() }).Stop()
	err := secured.Handshake()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		hs.refused(-1, c.RemoteAddr().String(), &refusal{reason: reasonTLS, detail: clip(err.Error())})
	}
	return err == nil
}

// TLSFailures implements Gossiper.
func (g *gossiper) TLSFailures() map[topology.Ordinal]string {
	failures := map[topology.Ordinal]string{}
	for _, rp := range g.peers.allRemotes() {
		if no := rp.refusal.Load(); no != nil && no.reason == reasonTLS {
			failures[rp.to] = no.detail
		}
	}
	return failures
}
