package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"
)

// ErrPlaintext means that the other side does not speak TLS.
var ErrPlaintext = errors.New("the other side does not use TLS")

const (
	// handshakeRecord starts every TLS connection, and none of the plaintext protocols.
	handshakeRecord = 0x16
	// lingerTimeout bounds the wait for the other side to close its socket.
	lingerTimeout = 250 * time.Millisecond
)

// Endpoint is the TLS policy of a port. The zero value disables TLS.
type Endpoint struct {
	Source    *Source
	Optional  bool   // plaintext is accepted too
	Uncounted bool   // connections are left out of the metrics
	HTTP2     bool   // offer HTTP/2 by ALPN
	Rejection string // response to plaintext unless Optional, in the port's protocol
}

// Enabled reports whether the port uses TLS.
func (e Endpoint) Enabled() bool { return e.Source != nil }

// Server wraps an accepted connection without blocking. The handshake runs on first use, under the
// connection's deadlines.
func (e Endpoint) Server(nc net.Conn) *Conn {
	return &Conn{Conn: nc, endpoint: e, wire: wire{Conn: nc}}
}

// Client performs the handshake on a connection to a peer. It closes nc on failure.
func (e Endpoint) Client(ctx context.Context, nc net.Conn) (*Conn, error) {
	c := &Conn{Conn: nc, endpoint: e, wire: wire{Conn: nc}}
	session := tls.Client(&c.wire, e.Source.current.Load().clientConfig(nc.RemoteAddr()))
	c.handshake.Do(func() { c.err = session.HandshakeContext(ctx) })
	if err := c.err; err != nil {
		_ = nc.Close()
		if errors.As(err, new(tls.RecordHeaderError)) {
			return nil, fmt.Errorf("%w: %w", ErrPlaintext, err)
		}
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
			return nil, fmt.Errorf("%w, or it stopped during the handshake: %w", ErrPlaintext, err)
		}
		return nil, err
	}
	c.session.Store(session)
	return c, nil
}

// accept detects the protocol from the first byte, and performs the server handshake.
func (c *Conn) accept() error {
	c.wire.peeked = make([]byte, 1)
	if _, err := io.ReadFull(c.Conn, c.wire.peeked); err != nil {
		return err
	}
	e, m := c.endpoint, c.endpoint.Source.metrics
	var err error
	result := m.secure
	switch {
	case c.wire.peeked[0] == handshakeRecord:
		err = c.acceptTLS()
	case e.Optional:
		result = m.plain
		if !e.Uncounted && c.state.CompareAndSwap(stateOpen, stateCountedPlain) {
			m.openPlain.Inc()
		}
	default:
		err = ErrPlaintext
		_, _ = io.WriteString(c.Conn, e.Rejection)
	}
	if err != nil {
		result = m.failed
		e.Source.log.Debug().Err(err).Stringer("address", c.RemoteAddr()).Msg("TLS handshake failed")
		// Closing with unread input would reset the connection and discard the rejection or alert.
		_ = c.CloseWrite()
		c.linger()
	}
	if !e.Uncounted {
		result.Inc()
	}
	return err
}

func (c *Conn) acceptTLS() error {
	source := c.endpoint.Source
	current := source.current.Load()
	config := current.config
	if c.endpoint.HTTP2 {
		config = current.configH2
	}
	session := tls.Server(&c.wire, config)
	if err := session.Handshake(); err != nil {
		return err
	}
	if chains := session.ConnectionState().VerifiedChains; len(chains) > 0 && source.cfg.PeerName == "" {
		c.clientChain = chains[0]
	}
	c.session.Store(session)
	return nil
}

// linger discards input until the other side closes its socket. It never extends the read deadline.
func (c *Conn) linger() {
	defer time.AfterFunc(lingerTimeout, func() { _ = c.SetReadDeadline(time.Now()) }).Stop()
	_, _ = io.Copy(io.Discard, &c.wire)
}
