// Package memnet is an in-memory network for tests that run under testing/synctest. A goroutine that
// waits for a real socket stops a bubble's clock; one that waits here does not. Unlike with net.Pipe,
// writes are buffered without limit, as small writes to a socket are.
package memnet

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// Network connects dialers to listeners by address, such as "127.0.0.1:80". The zero value is ready
// to use. All of its users must be in one bubble.
type Network struct {
	listeners sync.Map // *listener by address
}

// Listen binds addr.
func (n *Network) Listen(addr string) (net.Listener, error) {
	l := &listener{addr: tcpAddr(addr), backlog: make(chan net.Conn, 128), closed: make(chan struct{})}
	if _, taken := n.listeners.LoadOrStore(addr, l); taken {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: l.addr, Err: syscall.EADDRINUSE}
	}
	l.close = sync.OnceFunc(func() {
		n.listeners.Delete(addr)
		close(l.closed)
	})
	return l, nil
}

// Dial connects the IP address from to the listener at addr.
func (n *Network) Dial(ctx context.Context, from, addr string) (net.Conn, error) {
	found, ok := n.listeners.Load(addr)
	if !ok {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: tcpAddr(addr), Err: syscall.ECONNREFUSED}
	}
	l, local := found.(*listener), tcpAddr(net.JoinHostPort(from, "0"))
	up, down := newStream(), newStream()
	select {
	case l.backlog <- &conn{in: up, out: down, local: l.addr, remote: local}:
		return &conn{in: down, out: up, local: local, remote: l.addr}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func tcpAddr(addr string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr)) }

type listener struct {
	addr    net.Addr
	backlog chan net.Conn
	closed  chan struct{}
	close   func()
}

func (l *listener) Addr() net.Addr { return l.addr }
func (l *listener) Close() error   { l.close(); return nil }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// stream is one direction of a connection.
type stream struct {
	mu       sync.Mutex
	changed  sync.Cond
	unread   bytes.Buffer
	deadline time.Time // of the reader
	err      error     // io.EOF once the writer has closed, net.ErrClosed once the reader has
}

func newStream() *stream {
	s := &stream{}
	s.changed.L = &s.mu
	return s
}

// update calls change under the lock, and wakes the reader.
func (s *stream) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

type conn struct {
	in, out       *stream
	local, remote net.Addr
}

func (c *conn) Read(p []byte) (int, error) {
	s := c.in
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case !s.deadline.IsZero() && !time.Now().Before(s.deadline):
			return 0, os.ErrDeadlineExceeded
		case s.unread.Len() > 0:
			return s.unread.Read(p)
		case s.err != nil:
			return 0, s.err
		case s.deadline.IsZero():
			s.changed.Wait()
		default:
			timer := time.AfterFunc(time.Until(s.deadline), func() { s.update(func() {}) })
			s.changed.Wait()
			timer.Stop()
		}
	}
}

func (c *conn) Write(p []byte) (n int, err error) {
	c.out.update(func() {
		if c.out.err != nil {
			err = io.ErrClosedPipe
		} else {
			n, err = c.out.unread.Write(p)
		}
	})
	return n, err
}

func (c *conn) Close() error {
	c.in.update(func() { c.in.err = net.ErrClosed; c.in.unread.Reset() })
	c.out.update(func() {
		if c.out.err == nil {
			c.out.err = io.EOF
		}
	})
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.deadline = t })
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil } // writes never block
func (c *conn) LocalAddr() net.Addr              { return c.local }
func (c *conn) RemoteAddr() net.Addr             { return c.remote }
