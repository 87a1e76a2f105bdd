package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// packet is one write, or the end of a stream.
type packet struct {
	data    []byte
	eof     bool
	arrival time.Time
}

// stream is one direction of a connection. Its methods need the network's lock.
type stream struct {
	link     *link
	from     netip.Addr
	queued   []packet // wait at a bottleneck
	changed  *sync.Cond
	unread   []packet
	deadline time.Time // of the reader
	ended    bool      // the writer has closed
	err      error     // the reader has closed, or the connection was reset
}

func newStream(mu *sync.Mutex, l *link, from netip.Addr) *stream {
	s := &stream{link: l, from: from, changed: sync.NewCond(mu)}
	l.streams[s] = true
	return s
}

func (s *stream) send(p packet) {
	if b := s.link.bottlenecks[s.from]; b != nil {
		b.enqueue(s, p)
		return
	}
	s.transmit(p)
}

func (s *stream) transmit(p packet) {
	p.arrival = time.Now().Add(s.link.delay)
	s.unread = append(s.unread, p)
	s.changed.Broadcast()
}

func (s *stream) end() {
	s.ended = true
	s.send(packet{eof: true})
}

// abort discards the unread bytes, and makes reads fail with err.
func (s *stream) abort(err error) {
	s.err = err
	s.unread = nil
	s.queued = nil
	delete(s.link.streams, s)
	s.changed.Broadcast()
}

// nextArrival returns when the first unread packet arrives, or the zero time if none is on its way.
func (s *stream) nextArrival() time.Time {
	if len(s.unread) == 0 || s.link.isCut() {
		return time.Time{}
	}
	if s.link.mtu > 0 && len(s.unread[0].data) > s.link.mtu {
		return time.Time{}
	}
	return s.unread[0].arrival
}

// take moves bytes that have arrived to p.
func (s *stream) take(p []byte) (n int) {
	for n < len(p) && hasPassed(s.nextArrival()) && !s.unread[0].eof {
		first := &s.unread[0]
		copied := copy(p[n:], first.data)
		n += copied
		first.data = first.data[copied:]
		if len(first.data) == 0 {
			s.unread = s.unread[1:]
		}
	}
	return n
}

// wait blocks until the stream changes, a packet arrives or the deadline passes.
func (s *stream) wait() {
	for _, at := range []time.Time{s.deadline, s.nextArrival()} {
		if !at.IsZero() {
			timer := time.AfterFunc(time.Until(at), s.lockAndWake)
			defer timer.Stop()
		}
	}
	s.changed.Wait()
}

func (s *stream) lockAndWake() {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	s.changed.Broadcast()
}

// hasPassed takes the zero time for never.
func hasPassed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

type conn struct {
	mu            *sync.Mutex // of the network
	in, out       *stream
	local, remote netip.AddrPort
}

func (c *conn) Read(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.in.err != nil:
			return 0, opError("read", c.remote, c.in.err)
		case hasPassed(c.in.deadline):
			return 0, opError("read", c.remote, os.ErrDeadlineExceeded)
		case !hasPassed(c.in.nextArrival()):
			c.in.wait()
		case c.in.unread[0].eof:
			return 0, io.EOF
		default:
			return c.in.take(p), nil
		}
	}
}

func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	peerClosed := c.out.err != nil
	switch {
	case c.in.err != nil:
		return 0, opError("write", c.remote, c.in.err)
	case c.out.ended, peerClosed && !c.out.link.isCut():
		return 0, opError("write", c.remote, syscall.EPIPE)
	case len(p) > 0:
		c.out.send(packet{data: bytes.Clone(p)})
	}
	return len(p), nil
}

// CloseWrite half-closes the connection.
func (c *conn) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out.end()
	return nil
}

func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in.abort(net.ErrClosed)
	c.out.end()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in.deadline = t
	c.in.changed.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil } // writes never block
func (c *conn) LocalAddr() net.Addr              { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr             { return net.TCPAddrFromAddrPort(c.remote) }
