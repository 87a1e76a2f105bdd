package httpd

import (
	"fmt"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
)

const (
	tlsRequired = "this port requires TLS; use https://HOST:PORT with the same port\n"
	// closeNotifyTimeout bounds Close if the client has stopped reading.
	closeNotifyTimeout = 50 * time.Millisecond
)

var tlsRequiredResponse = fmt.Sprintf("HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n"+
	"Connection: close\r\nContent-Length: %d\r\n\r\n%s", len(tlsRequired), tlsRequired)

// secure adds TLS to an accepted connection, if the server has a certificate.
func (s *Server) secure(nc net.Conn) net.Conn {
	e := s.cfg.TLS
	if !e.Enabled() {
		return nc
	}
	e.Rejection = tlsRequiredResponse
	counted, ok := nc.(*countedConn)
	if !ok {
		return e.Server(nc) // above the connection limit, where the response is fixed HTTP/1.1
	}
	e.HTTP2 = true
	return &tlsConn{Conn: e.Server(nc), socket: counted}
}

// tlsConn closes with close_notify, without which clients report a response that has no length as
// truncated.
type tlsConn struct {
	*certs.Conn
	socket *countedConn
}

// NetConn returns the underlying connection.
func (c *tlsConn) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn.
func (c *tlsConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.socket.pending.receivedText(b[:n])
	return n, err
}

// Write implements net.Conn. TLS can fail a write on a healthy socket, which must not then report
// the response as received.
func (c *tlsConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil {
		c.socket.cut.Store(true)
	}
	return n, err
}

// Close implements net.Conn.
func (c *tlsConn) Close() error {
	if c.Encrypted() {
		c.socket.recordDelivery() // an unacknowledged close_notify is not a lost response
		defer time.AfterFunc(closeNotifyTimeout, func() { _ = c.Conn.Close() }).Stop()
		_ = c.CloseWrite()
	}
	return c.Conn.Close()
}
