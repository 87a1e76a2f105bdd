package httpd

import (
	"bytes"
	"container/list"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
)

const (
	// freePendingBytes of each connection are not counted. They cover a TLS handshake or a request head.
	freePendingBytes = 8 << 10
	// headerLineBytes is the memory of a parsed header field, apart from its text.
	headerLineBytes = 128
	// loginGrace protects a burst of new connections from the limit on their number.
	loginGrace = 2 * time.Second
)

// PendingConns bounds what clients hold before their principal is known, on all listeners together:
//
//   - the number of connections that have not authenticated, and
//   - the bytes received on those, and in the unfinished request heads of any connection.
//
// There is no principal to charge, and rejecting new connections would let silent ones lock everyone
// out. The oldest connection is closed instead: a well-behaved client is done long before its turn.
// A nil *PendingConns bounds nothing.
type PendingConns struct {
	maxConns                     int
	maxBytes                     int64
	connEvictions, byteEvictions prometheus.Counter
	active                       sync.Map // of *PendingConn keys: open and described; see Connections

	mu        sync.Mutex
	anonymous list.List // of *PendingConn: not authenticated, least recently served first
	buffering list.List // of *PendingConn: charged > 0, oldest first
	bytes     int64     // the sum of charged
}

// NewPendingConns registers its metrics with r, which may be nil.
func NewPendingConns(maxConns int, maxBytes int64, r prometheus.Registerer) *PendingConns {
	s := &PendingConns{maxConns: maxConns, maxBytes: maxBytes}
	s.connEvictions = fair.RegisterMetrics(r, "unauthenticated_connections", int64(maxConns), func() int64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return int64(s.anonymous.Len())
	})
	s.byteEvictions = fair.RegisterMetrics(r, "unauthenticated_bytes", maxBytes, func() int64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.bytes
	})
	return s
}

// PendingConn is one connection of a PendingConns. Its methods are safe for concurrent use, and do
// nothing on nil.
type PendingConn struct {
	set           *PendingConns
	socket        io.Closer
	authenticated atomic.Bool                // loggedIn, or visits > 0; set under set.mu
	loggedIn      atomic.Bool                // for good; set under set.mu
	serving       atomic.Int32               // requests between Begin and End
	received      atomic.Int64               // since the last request
	described     atomic.Pointer[Connection] // replaced under set.mu, never modified

	// Under set.mu.
	anonymous, buffering *list.Element
	since                time.Time // when it moved to the back of set.anonymous
	charged              int64
	visits               int // requests between beginVisit and endVisit
	removed              bool
}

// Add tracks a new connection until Remove. It closes socket if the connection is evicted.
func (s *PendingConns) Add(socket io.Closer) *PendingConn {
	if s == nil {
		return nil
	}
	c := &PendingConn{set: s, socket: socket, since: time.Now()}
	s.update(func() { c.anonymous = s.anonymous.PushBack(c) })
	return c
}

// update runs change under the lock, and then evicts connections until the limits hold.
func (s *PendingConns) update(change func()) {
	var evicted []*PendingConn
	evict := func(e *list.Element, count prometheus.Counter) {
		c := e.Value.(*PendingConn)
		c.remove()
		count.Inc()
		evicted = append(evicted, c)
	}
	s.mu.Lock()
	change()
	for s.bytes > s.maxBytes {
		evict(s.buffering.Front(), s.byteEvictions)
	}
	for s.anonymous.Len() > s.maxConns && time.Since(s.anonymous.Front().Value.(*PendingConn).since) >= loginGrace {
		evict(s.anonymous.Front(), s.connEvictions)
	}
	s.mu.Unlock()
	for _, c := range evicted {
		_ = c.socket.Close()
	}
}

// Remove ends the tracking of c. It may be called repeatedly.
func (c *PendingConn) Remove() {
	if c != nil {
		c.set.update(c.remove)
	}
}

// remove, leaveAnonymous and recharge need set.mu.
func (c *PendingConn) remove() {
	c.removed = true
	c.set.active.Delete(c)
	c.leaveAnonymous()
	c.recharge()
}

func (c *PendingConn) leaveAnonymous() {
	if c.anonymous != nil {
		c.set.anonymous.Remove(c.anonymous)
		c.anonymous = nil
	}
}

func (c *PendingConn) recharge() {
	s, charge := c.set, max(0, c.received.Load()-freePendingBytes)
	if c.removed {
		charge = 0
	}
	s.bytes, c.charged = s.bytes+charge-c.charged, charge
	switch {
	case charge > 0 && c.buffering == nil:
		c.buffering = s.buffering.PushBack(c)
	case charge == 0 && c.buffering != nil:
		s.buffering.Remove(c.buffering)
		c.buffering = nil
	}
}

// counts reports whether input counts now. The requests of a principal have their own pools.
func (c *PendingConn) counts() bool {
	return c != nil && (!c.authenticated.Load() || c.serving.Load() == 0)
}

// Received counts n bytes of input.
func (c *PendingConn) Received(n int) {
	if c.counts() && c.received.Add(int64(n)) > freePendingBytes {
		c.set.update(c.recharge)
	}
}

// receivedText counts the header fields that text may contain, without its bytes.
func (c *PendingConn) receivedText(text []byte) {
	if c.counts() {
		c.Received(headerLineBytes * bytes.Count(text, []byte{'\n'}))
	}
}

// unmetered returns a request body whose bytes stop counting as they are read, because the caller
// bounds them in another way.
func (c *PendingConn) unmetered(body io.Reader) io.Reader {
	if !c.counts() {
		return body
	}
	return unmeteredBody{body, c}
}

type unmeteredBody struct {
	io.Reader
	pending *PendingConn
}

func (b unmeteredBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if c := b.pending; c.counts() {
		c.received.Add(-int64(n + headerLineBytes*bytes.Count(p[:n], []byte{'\n'})))
		c.set.update(c.recharge)
	}
	return n, err
}

func (c *PendingConn) forgetInput() {
	if c.received.Swap(0) > freePendingBytes {
		c.set.update(c.recharge)
	}
}

// Authenticated records that the connection has shown a principal.
func (c *PendingConn) Authenticated() {
	if c == nil || c.loggedIn.Load() {
		return
	}
	c.set.update(func() {
		c.loggedIn.Store(true)
		c.authenticated.Store(true)
		c.leaveAnonymous()
	})
	c.forgetInput()
}

// beginVisit is Authenticated for a request with a feed token, and holds only until endVisit. Such tokens
// go to the public, so a connection that one has left idle must be evicted like an anonymous one.
func (c *PendingConn) beginVisit() {
	if c == nil {
		return
	}
	c.set.update(func() {
		c.visits++
		c.authenticated.Store(true)
		c.leaveAnonymous()
	})
	c.forgetInput()
}

func (c *PendingConn) endVisit() {
	if c == nil {
		return
	}
	c.set.update(func() {
		c.visits--
		if c.visits > 0 || c.loggedIn.Load() || c.removed {
			return
		}
		c.authenticated.Store(false)
		c.since = time.Now()
		c.anonymous = c.set.anonymous.PushBack(c)
	})
}

// Begin starts a request. A protocol that bounds the unfinished requests of a principal by itself
// calls it once, at the start of the connection.
func (c *PendingConn) Begin() {
	if c == nil {
		return
	}
	if c.serving.Add(1); c.authenticated.Load() {
		c.forgetInput()
	}
}

// End finishes a request.
func (c *PendingConn) End() {
	if c == nil || c.serving.Add(-1) > 0 || c.authenticated.Load() {
		return
	}
	c.received.Store(0)
	c.set.update(func() {
		if c.recharge(); c.anonymous != nil {
			c.since = time.Now()
			c.set.anonymous.MoveToBack(c.anonymous)
		}
	})
}

// PendingConnOf returns the entry of a connection that a Server accepted, or nil.
func PendingConnOf(nc net.Conn) *PendingConn {
	if c := tracked(nc); c != nil {
		return c.pending
	}
	return nil
}

// Metered returns nc with its input counted. Below TLS, it covers the buffers of the handshake.
func (c *PendingConn) Metered(nc net.Conn) net.Conn { return meteredConn{nc, c} }

type meteredConn struct {
	net.Conn
	pending *PendingConn
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.pending.Received(n)
	return n, err
}

// CloseWrite preserves half-close.
func (c meteredConn) CloseWrite() error { return CloseWrite(c.Conn) }

// CloseWrite half-closes a connection that supports it.
func CloseWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
