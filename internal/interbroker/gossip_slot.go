package interbroker

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Each request uses up one of the 2^30 stream ids of an HTTP/2 connection (RFC 9113, 5.1.1), so a
// connection is replaced while it still works:
//
//  1. The request that takes it past half of its ids starts a dial in the background. Requests keep
//     using the old connection, and a later one repeats a dial that has failed.
//  2. The new connection takes all further requests and pings.
//  3. The old one is closed when its last request has ended. Until then no other is retired, so a
//     slot stays far below the peer's maxInbound.
//
// Waiting for the library to reject a request would fail calls for the length of a handshake.

// streamIDs is how many requests a connection carries. It leaves a few ids for the hello.
const streamIDs = 1<<30 - 16

var (
	errNoConnection    = errors.New("no connection")
	errTooManyRequests = errors.New("too many requests are in flight")
)

// gossipSlot is a session's connection to the gossip port for one kind of traffic.
type gossipSlot struct {
	session *session

	mu       sync.Mutex
	current  *clientConn  // under mu: nil before the first dial
	retired  *clientConn  // under mu: the previous connection, while it has users
	dialing  *pendingDial // under mu: nil unless a dial is running
	failedAt time.Time    // under mu: the end of the last failed dial
}

// pendingDial belongs to the session, so it continues when the request that started it gives up.
type pendingDial struct {
	done chan struct{}
	err  error // set before done is closed
}

// conn returns the current connection, which may be closed.
func (sl *gossipSlot) conn() *clientConn {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	return sl.current
}

// take returns the connection for one request, without waiting. The caller must release it.
func (sl *gossipSlot) take() (*clientConn, error) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	c := sl.current
	if !sl.takesRequests() {
		return nil, errNoConnection
	}
	if !c.cc.CanTakeNewRequest() {
		return nil, errTooManyRequests
	}
	c.requests++
	c.users++
	isHalfSpent := c.requests >= sl.session.hello.opt.StreamIDs/2
	if isHalfSpent && time.Since(sl.failedAt) >= backoffMax {
		sl.startDial()
	}
	return c, nil
}

// takeOrDial is like take, but waits for a dial if there is no connection.
func (sl *gossipSlot) takeOrDial(ctx context.Context) (*clientConn, error) {
	c, err := sl.take()
	if !errors.Is(err, errNoConnection) {
		return c, err
	}
	sl.mu.Lock()
	if !sl.takesRequests() {
		sl.startDial()
	}
	dial := sl.dialing
	sl.mu.Unlock()
	if dial != nil {
		select {
		case <-dial.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if dial.err != nil {
			return nil, dial.err
		}
	}
	return sl.take()
}

// release ends a use of c.
func (sl *gossipSlot) release(c *clientConn) {
	sl.mu.Lock()
	c.users--
	isDrained := c == sl.retired && c.users == 0
	if isDrained {
		sl.retired = nil
	}
	sl.mu.Unlock()
	if isDrained {
		c.close()
	}
}

// ping needs no stream id, so it would succeed on a connection that is spent. It fails instead.
func (sl *gossipSlot) ping(ctx context.Context) error {
	sl.mu.Lock()
	if !sl.takesRequests() {
		sl.mu.Unlock()
		return errNoConnection
	}
	c := sl.current
	c.users++
	sl.mu.Unlock()
	defer sl.release(c)
	return c.cc.Ping(ctx)
}

// takesRequests reports whether the current connection is usable, or only full. The library does not say
// why it rejects requests. With few in flight, the cause is lasting, such as a GOAWAY. The caller holds mu.
func (sl *gossipSlot) takesRequests() bool {
	c := sl.current
	if c == nil || !c.isOpen() || c.requests >= sl.session.hello.opt.StreamIDs {
		return false
	}
	return c.users >= maxStreams/2 || c.cc.CanTakeNewRequest()
}

// startDial starts a dial, unless one is running or it would retire a second connection. The caller
// holds mu.
func (sl *gossipSlot) startDial() {
	wouldRetireSecond := sl.retired != nil && sl.current.isOpen()
	if sl.dialing != nil || wouldRetireSecond {
		return
	}
	dial := &pendingDial{done: make(chan struct{})}
	started := sl.session.hello.work.start(func() {
		defer close(dial.done)
		c, err := sl.session.dial()
		dial.err = err
		if unused := sl.endDial(c); unused != nil {
			unused.close()
		}
	})
	if started {
		sl.dialing = dial
	}
}

// endDial makes c the current connection, unless it is nil. It returns a connection to close, or nil.
func (sl *gossipSlot) endDial(c *clientConn) (unused *clientConn) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	sl.dialing = nil
	if c == nil {
		sl.failedAt = time.Now()
		return nil
	}
	if sl.session.ctx.Err() != nil {
		return c
	}
	old := sl.current
	sl.current = c
	if old != nil && old.users > 0 && old.isOpen() {
		sl.retired = old
		return nil
	}
	return old
}

// close closes the connections. The session's context must have ended.
func (sl *gossipSlot) close() {
	sl.mu.Lock()
	conns := []*clientConn{sl.current, sl.retired}
	sl.mu.Unlock()
	for _, c := range conns {
		if c != nil {
			c.close()
		}
	}
}
