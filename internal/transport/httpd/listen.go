package httpd

import (
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"
)

// limitListener counts connections and turns away those above the limits. It stands right above the socket.
type limitListener struct {
	net.Listener
	s        *Server
	overflow overflow
}

func (l *limitListener) Close() error {
	defer l.overflow.close()
	return l.Listener.Close()
}

func (l *limitListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		counted := &countedConn{Conn: c, remote: c.RemoteAddr(), s: l.s}
		if socket := TCPConn(c); socket != nil {
			counted.Conn = socket
		}
		counted.slot = l.s.limit.Admit(counted.remote, l.s.cfg.Pools.ByAddress, &l.s.warnings, counted.displace)
		if counted.slot == nil {
			l.s.metrics.turned.Inc()
			l.overflow.serve(l.s.secure(c))
			continue
		}
		counted.pending = l.s.cfg.Pools.Pending.Add(c)
		return l.s.secure(counted), nil
	}
}

// countedConn lowers the count of open connections when it is closed, and knows whether the client got what was written.
type countedConn struct {
	net.Conn
	remote  net.Addr // of the client, also behind a load balancer
	s       *Server
	pending *PendingConn
	slot    *ConnSlot
	cut     atomic.Bool // by the client
	lost    atomic.Bool // at the close there was more than the client had confirmed

	closing sync.Once // sets lost

	begun  bool   // the first bytes have arrived; owned by the reader, like unread
	unread []byte // those of them that Read has not returned yet
}

// RemoteAddr implements net.Conn.
func (c *countedConn) RemoteAddr() net.Addr { return c.remote }

// sizedSource writes at most Size bytes.
type sizedSource interface {
	io.WriterTo
	Size() int64
}

// ReadFrom passes the socket to a source that can send a file without a copy. net/http hides such a
// source in a reader that is limited to the rest of the response.
func (c *countedConn) ReadFrom(r io.Reader) (int64, error) {
	if limited, ok := r.(*io.LimitedReader); ok {
		source, isSized := limited.R.(sizedSource)
		if isSized && source.Size() <= limited.N {
			n, err := source.WriteTo(c.Conn)
			limited.N -= n
			return n, err
		}
	}
	return io.Copy(c.Conn, r)
}

// CloseWrite preserves half-close.
func (c *countedConn) CloseWrite() error { return CloseWrite(c.Conn) }

// recordDelivery records, as the connection starts to close, whether the client received everything.
func (c *countedConn) recordDelivery() { c.closing.Do(func() { c.lost.Store(!c.received()) }) }

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.recordDelivery()
	err := c.Conn.Close()
	c.pending.Remove()
	c.slot.Leave()
	return err
}

// displace closes the socket in favor of a new connection.
func (c *countedConn) displace() {
	c.s.metrics.turned.Inc()
	c.recordDelivery()
	_ = c.Conn.Close()
}

// errorLog turns the lines of net/http into log events: what concerns the listener is a warning, what one client
// does wrong is for debugging only.
type errorLog struct{ log zerolog.Logger }

func (e errorLog) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	event := e.log.Debug()
	if strings.Contains(line, "Accept error") || strings.Contains(line, "superfluous") {
		event = e.log.Warn()
	}
	event.Str("line", line).Msg("http server")
	return len(p), nil
}
