package interbroker

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
)

// dataConn implements Conn: one goroutine reads and calls the handler, and one writes what Flush leaves.
type dataConn struct {
	nc      net.Conn
	in      *frameReader // has read the hello of the peer
	info    topology.BrokerInfo
	purpose Purpose
	dialed  bool
	handler DataHandler
	max     int64 // bytes queued
	maxSize int   // of a payload
	metrics *purposeMetrics

	crossZone prometheus.Counter // of the bytes sent; nil within a zone

	// unanswered is 0 if a frame has arrived since the last one was queued. Otherwise pings raise it from 1.
	unanswered atomic.Int32

	closed atomic.Bool
	done   chan struct{} // closed after Disconnected

	mu      sync.Mutex
	wake    sync.Cond  // on mu: the writer has something to do
	queue   []outFrame // under mu
	queued  int64      // under mu: bytes of queue and of what is being sent
	sending bool       // under mu: somebody sends; out is his
	rest    bool       // under mu: he has left some of it to the writer

	out outgoing
}

func newDataConn(nc net.Conn, in *frameReader, info topology.BrokerInfo, p Purpose, dialed bool, endpoint dataEndpoint, maxSize int) *dataConn {
	c := &dataConn{
		nc: nc, in: in, info: info, purpose: p, dialed: dialed, handler: endpoint.handler, max: endpoint.max, maxSize: maxSize,
		metrics: endpoint.metrics, done: make(chan struct{}),
	}
	c.wake.L = &c.mu
	c.out.init(nc)
	return c
}

func (c *dataConn) Peer() topology.Ordinal { return c.info.Ordinal }
func (c *dataConn) Dialed() bool           { return c.dialed }

// KeepPayload implements Conn.
func (c *dataConn) KeepPayload() (release func()) {
	buf := c.in.held
	if buf == nil {
		return nil
	}
	c.in.held = nil
	return buf.Free
}

// Close cuts the connection.
func (c *dataConn) Close() {
	c.mu.Lock()
	was := c.closed.Swap(true)
	c.wake.Signal()
	c.mu.Unlock()
	if !was {
		_ = c.nc.Close() // ends the reader and the writer
	}
}

// run serves the connection until it closes, and returns the cause. It calls connected once the
// handler knows the connection.
func (c *dataConn) run(connected func()) error {
	defer close(c.done)
	written := make(chan struct{})
	c.handler.Connected(c)
	connected()
	go func() {
		defer close(written)
		c.write()
	}()
	err := c.read()
	c.Close()
	c.in.free()
	<-written
	c.handler.Disconnected(c)
	return err
}

func (c *dataConn) read() error {
	for {
		kind, payload, err := c.in.next()
		switch {
		case c.closed.Load():
			return ErrConnClosed
		case errors.Is(err, io.EOF):
			return io.EOF
		case err != nil:
			return err
		case kind == kindHello:
			return fmt.Errorf("%w: duplicate hello", errFrame)
		}
		c.unanswered.Store(0)
		c.metrics.received(len(payload) + frameHeader)
		c.handler.Frame(c, kind, payload)
	}
}
