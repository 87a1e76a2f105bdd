package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
)

var errUntrusted = errors.New("the CA of the client certificate is no longer trusted")

// States of a Conn.
const (
	stateOpen         int32 = iota
	stateCountedPlain       // included in the gauge of plaintext connections
	stateClosed
)

// Conn carries TLS, or plaintext if its Endpoint allows that.
//
// It deliberately has no ConnectionState method. net/http therefore treats it as plaintext and
// detects HTTP/2 by its preface, which also works after the produce fast path has read from the
// connection. Request.TLS is nil; use ClientCertificate.
type Conn struct {
	net.Conn // the socket
	endpoint Endpoint
	wire     wire
	state    atomic.Int32
	eof      sync.Once
	record   []byte // staging buffer of Encrypt

	handshake   sync.Once
	err         error                    // result of the handshake
	clientChain []*x509.Certificate      // verified, from leaf to root; set before session
	session     atomic.Pointer[tls.Conn] // nil for plaintext and until the handshake succeeds
}

// ClientCertificate returns the verified client certificate of nc, or of a connection that nc wraps
// and exposes through a NetConn method. It returns nil if there is none, and before the first read.
func ClientCertificate(nc net.Conn) *x509.Certificate {
	if c := unwrap(nc); c != nil && c.Encrypted() && c.clientChain != nil {
		return c.clientChain[0]
	}
	return nil
}

// Encrypted reports whether nc is, or wraps, a Conn that uses TLS.
func Encrypted(nc net.Conn) bool {
	c := unwrap(nc)
	return c != nil && c.Encrypted()
}

func unwrap(nc net.Conn) *Conn {
	for {
		switch c := nc.(type) {
		case *Conn:
			return c
		case interface{ NetConn() net.Conn }:
			nc = c.NetConn()
		default:
			return nil
		}
	}
}

// NetConn returns the socket.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Encrypted reports whether a TLS handshake has succeeded.
func (c *Conn) Encrypted() bool { return c.session.Load() != nil }

// Handshake runs the handshake once and returns its result.
func (c *Conn) Handshake() error {
	c.handshake.Do(func() { c.err = c.accept() })
	return c.err
}

// trusted reports whether the CA of the client certificate, if any, is still in the CA file.
func (c *Conn) trusted() bool {
	n := len(c.clientChain)
	return n == 0 || slices.ContainsFunc(c.endpoint.Source.current.Load().cas, c.clientChain[n-1].Equal)
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if err := c.Handshake(); err != nil {
		return 0, err
	}
	session := c.session.Load()
	if session == nil {
		return c.wire.Read(b)
	}
	n, err := session.Read(b)
	if !c.trusted() {
		return 0, errUntrusted
	}
	if err == io.EOF {
		// A client that abandons a response sends close_notify and then resets the socket. Implicit
		// offset commits rely on the socket seeing that reset.
		c.eof.Do(c.linger)
	}
	return n, err
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if err := c.Handshake(); err != nil {
		return 0, err
	}
	session := c.session.Load()
	if session == nil {
		return c.Conn.Write(b)
	}
	if !c.trusted() {
		return 0, errUntrusted
	}
	return session.Write(b)
}

// CloseWrite sends close_notify and half-closes the socket. It may block like Write.
func (c *Conn) CloseWrite() error {
	if session := c.session.Load(); session != nil {
		if err := session.CloseWrite(); err != nil {
			return err
		}
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Close closes the socket. It sends no close_notify, so that it never blocks.
func (c *Conn) Close() error {
	if c.state.Swap(stateClosed) == stateCountedPlain {
		c.endpoint.Source.metrics.openPlain.Dec()
	}
	return c.Conn.Close()
}
