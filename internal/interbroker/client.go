//lint:file-ignore SA1019 pings and connections one by one need golang.org/x/net/http2 (docs/internals/dependencies.md)

package interbroker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
	"golang.org/x/net/http2"
)

// watchedConn signals when a connection has failed, and counts the bytes that cross zones.
type watchedConn struct {
	net.Conn
	alive context.Context // ends at the first error, or at Close
	lost  context.CancelFunc

	crossZone atomic.Pointer[prometheus.Counter] // set after the hello
}

func newWatchedConn(nc net.Conn) *watchedConn {
	alive, lost := context.WithCancel(context.Background())
	return &watchedConn{Conn: nc, alive: alive, lost: lost}
}

func (c *watchedConn) Read(b []byte) (int, error) {
	return c.observe(c.Conn.Read(b))
}

func (c *watchedConn) Write(b []byte) (int, error) {
	return c.observe(c.Conn.Write(b))
}

func (c *watchedConn) observe(n int, err error) (int, error) {
	if counter := c.crossZone.Load(); counter != nil {
		(*counter).Add(float64(n))
	}
	if err != nil {
		c.lost()
	}
	return n, err
}

func (c *watchedConn) Close() error {
	c.lost()
	return c.Conn.Close()
}

// clientConn is one dialed HTTP/2 connection.
type clientConn struct {
	cc *http2.ClientConn
	nc *watchedConn

	// Set by the hello.
	route   route
	peer    topology.BrokerInfo
	version int

	// Under the lock of its gossipSlot.
	requests int // since the hello
	users    int // requests and pings in flight
}

func (c *clientConn) dead() <-chan struct{} { return c.nc.alive.Done() }

func (c *clientConn) isOpen() bool { return c.nc.alive.Err() == nil }

func (c *clientConn) close() {
	_ = c.cc.Close()
	_ = c.nc.Close()
}

func newTransport(cfg conf.GossipConfig) *http2.Transport {
	return &http2.Transport{
		AllowHTTP: true, DisableCompression: true, MaxReadFrameSize: 256 << 10,
		ReadIdleTimeout:  10 * cfg.FailureTimeout, // of connections for forwards; control connections are pinged more often
		PingTimeout:      cfg.FailureTimeout,
		WriteByteTimeout: 5 * cfg.FailureTimeout,
	}
}

// dialHello connects to a peer's gossip port and exchanges hellos. A rejection by either side is a
// *refusal.
func (hs *handshaker) dialHello(ctx context.Context, r route, timeout time.Duration) (*clientConn, error) {
	var c *clientConn
	var h hello
	err := hs.dial(ctx, r, hs.cfg.GossipPort, timeout, func(ctx context.Context, nc net.Conn, r route) (err error) {
		c = &clientConn{nc: newWatchedConn(nc), route: r}
		c.cc, err = hs.transport.NewClientConn(c.nc)
		if err != nil {
			return err
		}
		h, c.version, err = hs.sayHello(ctx, c, r)
		if no := asRefusal(err); no != nil {
			hs.refused(r.to, discovery.Join(r.host, hs.cfg.GossipPort), no)
		}
		return err
	})
	hs.metrics.connect("gossip", err)
	if err != nil {
		return nil, err
	}
	c.peer = h.Broker
	if counter := hs.crossZone(h.Broker, gossipPurpose); counter != nil {
		c.nc.crossZone.Store(&counter)
	}
	hs.greeted(r.to, true)
	if h.Digest != nil {
		hs.takeDigest(r.to, *h.Digest)
	}
	return c, nil
}

func (hs *handshaker) sayHello(ctx context.Context, c *clientConn, r route) (hello, int, error) {
	ours := hs.greetWithDigest(r.to)
	ours.Relayed = r.isRelayed()
	body, err := json.Marshal(ours)
	if err != nil {
		return hello{}, 0, err
	}
	status, answer, err := c.exchange(ctx, http.MethodPost, pathHello, body, maxHello)
	if err != nil {
		return hello{}, 0, err
	}
	if status != http.StatusOK {
		var p problem
		if json.Unmarshal(answer, &p) != nil || p.Reason == "" {
			return hello{}, 0, fmt.Errorf("hello: status %d: %q", status, answer[:min(len(answer), 200)])
		}
		return hello{}, 0, &refusal{reason: p.Reason, detail: clip(p.Detail), theirs: true}
	}
	h, err := decodeHello(answer)
	if err != nil {
		return hello{}, 0, err
	}
	h.Relayed = r.isRelayed()
	version, no := hs.check(h, r.to, nil)
	if no != nil {
		return hello{}, 0, no
	}
	return h, version, nil
}

// exchange sends a request and reads a response of at most limit bytes.
func (c *clientConn) exchange(ctx context.Context, method, path string, body []byte, limit int) (int, []byte, error) {
	req := &http.Request{
		Method: method, URL: &url.URL{Scheme: "http", Host: "peer", Path: path}, Host: "peer",
		Header: http.Header{}, ContentLength: int64(len(body)),
	}
	if len(body) > 0 { // an empty Body has an unknown length, and would wait behind large ones
		req.Body = io.NopCloser(bytes.NewReader(body))
	}
	if deadline, ok := ctx.Deadline(); ok {
		req.Header.Set(timeoutHeader, strconv.FormatInt(max(1, time.Until(deadline).Milliseconds()), 10))
	}
	resp, err := c.cc.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err := readBounded(resp.Body, resp.ContentLength, limit)
	return resp.StatusCode, answer, err
}

// timeoutHeader carries the caller's timeout in milliseconds, so that the handler gives up too.
const timeoutHeader = "Skein-Timeout-Ms"

// readBounded reads a body. It trusts the declared length for at most 64 KiB of memory.
func readBounded(r io.Reader, length int64, limit int) ([]byte, error) {
	if length > int64(limit) {
		return nil, fmt.Errorf("body of %d bytes exceeds the limit of %d: %w", length, limit, topology.ErrTooLarge)
	}
	b := make([]byte, 0, max(512, min(length+1, 64<<10)))
	for {
		n, err := r.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		switch {
		case len(b) > limit:
			return nil, fmt.Errorf("body exceeds %d bytes: %w", limit, topology.ErrTooLarge)
		case errors.Is(err, io.EOF):
			return b, nil
		case err != nil:
			return nil, err
		case len(b) == cap(b):
			b = slices.Grow(b, min(cap(b), limit+1-len(b)))
		}
	}
}

// Limits of bodies.
const (
	maxDecision = 32 << 20 // of ownership messages; a decision holds about 100 bytes for each log
	maxCall     = 16 << 20

	largeBody = 1 << 20 // at most maxLarge larger bodies are handled at a time
	maxLarge  = 2
)

// lost returns the error of a call that may have arrived.
func lost(ctx context.Context, to topology.Ordinal, what string, cause error) error {
	if ctx.Err() != nil && !errors.Is(cause, ctx.Err()) {
		cause = ctx.Err()
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%s: broker %d did not respond: %w: %w", what, to, topology.ErrOutcomeUnknown, cause)
	}
	return fmt.Errorf("%s: broker %d: %w: %w (%w)", what, to, topology.ErrOutcomeUnknown, ErrPeerDown, cause)
}

// postCall is post for the call of a service, which needs a slot.
func (ps *peerSet) postCall(ctx context.Context, to topology.Ordinal, name string, body []byte) (answer []byte, err error) {
	send := func() { answer, err = ps.post(ctx, to, name, pathCall+name, body, maxCall) }
	s := ps.sessionOf(to)
	if s == nil || ctx.Err() != nil {
		send() // it reports that
	} else if !s.slots.run(ctx, name, len(body), send) {
		ps.metrics.call(name, "refused", 0)
		err = fmt.Errorf("%s: broker %d: %w: %w (%w)", name, to, topology.ErrUnavailable, errTooManyRequests, ctx.Err())
	}
	return answer, err
}

// post sends a call and returns the response body. ctx must have a deadline. name labels the metrics.
func (ps *peerSet) post(ctx context.Context, to topology.Ordinal, name, path string, body []byte, limit int) ([]byte, error) {
	if len(body) > limit {
		return nil, fmt.Errorf("%s: body of %d bytes exceeds the limit of %d: %w", name, len(body), limit, topology.ErrTooLarge)
	}
	began := time.Now()
	if err := ctx.Err(); err != nil {
		return nil, notSent(to, name, err)
	}
	s := ps.sessionOf(to)
	if s == nil {
		ps.metrics.call(name, "down", 0)
		return nil, notSent(to, name, errNoConnection)
	}
	c, err := s.control.take()
	if err != nil {
		ps.metrics.call(name, "down", 0)
		return nil, notSent(to, name, err)
	}
	defer s.control.release(c)
	defer ps.beginCall(to)()
	status, answer, err := c.exchange(ctx, http.MethodPost, path, body, limit)
	result := "ok"
	switch {
	case err != nil && errors.Is(err, topology.ErrTooLarge):
		result = "refused"
		err = fmt.Errorf("%s: response from broker %d: %w: %w", name, to, topology.ErrOutcomeUnknown, err)
	case err != nil:
		result = "lost"
		err = lost(ctx, to, name, err)
	case status != http.StatusOK:
		result = "refused"
		err = readError(name, to, status, answer)
	}
	ps.metrics.call(name, result, time.Since(began))
	if err != nil {
		return nil, err
	}
	return answer, nil
}

func (ps *peerSet) sessionOf(to topology.Ordinal) *session {
	if rp := ps.remote(to); rp != nil {
		return rp.session()
	}
	return nil
}
