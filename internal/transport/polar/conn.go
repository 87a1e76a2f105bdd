package polar

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// conn is a client connection with two goroutines. The reader parses frames in place and appends
// their records in order. The writer sends the responses of a group commit in one write. Nothing is
// allocated per message.
type conn struct {
	s     *Server
	nc    net.Conn
	login *httpd.PendingConn
	slot  *httpd.ConnSlot
	ctx   context.Context // canceled when the server drains, which ends the reader's waits

	// Owned by the reader.
	buf        []byte // buf[at:] is unparsed input
	at         int
	buffer     fair.Lease // of Config.Buffers: the size of buf between minReadBuffer and maxReadBuffer
	reading    deadline
	frames     uint64    // frames started
	framesThen uint64    // value of frames when the deadline was set
	frameSince time.Time // when the deadline was set
	caller     core.Caller
	request    core.PipelinedRequest // reused, which also saves allocating an unchanged topic name
	body       produceBody           // the source of request

	pending  atomic.Int64  // frames awaiting a response
	capacity chan struct{} // signals that pending fell
	work     chan struct{} // signals the writer: responses are ready, or the reader has ended

	mu       sync.Mutex
	ready    []core.AppendAck // under mu: outcomes of finished group commits
	direct   []byte           // under mu: encoded immediate responses
	directN  int              // under mu: number of responses in direct
	ended    bool             // under mu: the reader has stopped
	dead     bool             // under mu: the client is gone; responses are discarded
	draining bool             // under mu: the read deadline stays in the past
}

func newConn(ctx context.Context, s *Server, nc net.Conn) *conn {
	c := &conn{
		s: s, nc: nc, ctx: ctx,
		buf:      make([]byte, 0, minReadBuffer),
		capacity: make(chan struct{}, 1),
		work:     make(chan struct{}, 1),
	}
	c.request = core.PipelinedRequest{
		Records: &c.body,
		Stream:  &core.AppendStream{MemoryWait: s.cfg.BusyTimeout, OnAcks: c.onAcks},
	}
	return c
}

// errEnd closes a connection once its pending responses are sent.
var errEnd = errors.New("end of connection")

// serve runs the connection until it closes.
func (c *conn) serve() {
	_, identity, closed := httpd.WithConn(c.ctx)
	defer closed()
	c.caller.Conn = identity
	written := make(chan struct{})
	go func() {
		defer close(written)
		c.writeResponses()
	}()
	err := c.readFrames()
	if err != nil && !errors.Is(err, errEnd) && !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.s.log.Debug().Err(err).Stringer("peer", c.nc.RemoteAddr()).Msg("connection lost")
	}
	c.buffer.Release()
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	wait.Signal(c.work)
	<-written
	c.closeGracefully(errors.Is(err, io.EOF))
}

// closeGracefully discards input before closing. Unread input would reset the connection and lose
// the last responses.
func (c *conn) closeGracefully(atEnd bool) {
	defer func() { _ = c.nc.Close() }()
	half, ok := c.nc.(interface{ CloseWrite() error })
	if atEnd || !ok || c.isDead() || half.CloseWrite() != nil {
		return
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = io.CopyN(io.Discard, c.nc, 1<<20)
}

// stopReading stops the reader from receiving further frames.
func (c *conn) stopReading() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.draining = true
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
}

// kill closes the connection without waiting for pending responses.
func (c *conn) kill() {
	c.mu.Lock()
	c.dead = true
	c.mu.Unlock()
	_ = c.nc.Close()
	wait.Signal(c.work)
	wait.Signal(c.capacity)
}

func (c *conn) isDead() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dead
}

// readFrames handles frames until the connection ends or the server drains.
func (c *conn) readFrames() error {
	c.setDeadline(deadlineStartup)
	for started := false; ; {
		if err := c.need(frameHeaderSize); err != nil {
			return err
		}
		h, err := parseFrameHeader(c.buf[c.at:])
		if err != nil {
			return c.rejectAndClose(h.stream, err.Error())
		}
		switch {
		case started:
			err = c.handleFrame(h)
		case h.op == opStartup && h.length == 0 && h.version == frameVersion:
			if err := c.authenticate(); err != nil {
				code, text := encodeError(err)
				c.reject(h.stream, code, text, ingest.OutcomeOf(err))
				return errEnd
			}
			c.login.Record(httpd.Activity{Protocol: "Binary", Principal: c.caller.Principal})
			started = true
			c.buffer = c.s.cfg.Buffers.Lease(c.caller.Principal)
			c.buffer.Resize(bufferCharge(cap(c.buf)))
			c.login.Authenticated()
			c.setDeadline(deadlineNone)
			c.at += frameHeaderSize
			c.respondNow(h.stream, opReady, 0, "")
		case h.op == opStartup && h.version != frameVersion:
			err = c.rejectAndClose(h.stream, fmt.Sprintf("Unsupported protocol version %d; expected %d", h.version, frameVersion))
		default:
			err = c.rejectAndClose(h.stream, "Invalid first message")
		}
		if err != nil {
			return err
		}
	}
}

// rejectAndClose responds with an error that ends the connection.
func (c *conn) rejectAndClose(stream uint16, text string) error {
	c.reject(stream, codeServer, text, ingest.Invalid)
	return errEnd
}

// handleFrame handles the frame at the front of the buffer, whose header is h.
func (c *conn) handleFrame(h frameHeader) error {
	c.frames++
	if err := c.awaitCapacity(); err != nil {
		return err
	}
	limit := c.s.cfg.MaxRequestBytes
	switch {
	case h.version != frameVersion:
		c.reject(h.stream, codeServer, fmt.Sprintf("Unsupported protocol version %d; expected %d", h.version, frameVersion), ingest.Invalid)
		return c.skip(h)
	case h.op == opHeartbeat:
		c.respondNow(h.stream, opReady, 0, "")
		return c.skip(h)
	case h.op != opProduce:
		c.reject(h.stream, codeServer, "Only producer operations are supported", ingest.Invalid)
		return c.skip(h)
	case uint64(h.length) > uint64(limit):
		c.reject(h.stream, codeServer, fmt.Sprintf("The frame has %d bytes; the limit is %d", h.length, limit), ingest.Invalid)
		return c.skip(h)
	}
	size := frameHeaderSize + int(h.length)
	if size > maxReadBuffer {
		return c.handleLargeFrame(h)
	}
	if err := c.need(size); err != nil {
		if errors.Is(err, topology.ErrBusy) {
			code, text := encodeError(err)
			c.reject(h.stream, code, text, ingest.Busy)
			return c.skip(h)
		}
		return err
	}
	body := c.buf[c.at+frameHeaderSize : c.at+size]
	if err := c.produce(h, body); err != nil {
		code, text := encodeError(err)
		c.reject(h.stream, code, text, ingest.OutcomeOf(err))
	}
	c.at += size
	return nil
}

// produce queues the records of a PRODUCE. After an error nothing was written, and the caller
// responds.
func (c *conn) produce(h frameHeader, body []byte) (err error) {
	defer func() { c.body = produceBody{} }() // it would pin a large frame
	if c.body, err = parseProduce(h.flags, body); err != nil {
		return err
	}
	r := &c.request
	if string(c.body.topic) != r.Topic {
		r.Topic = string(c.body.topic)
	}
	r.Tag, r.BodyBytes = uint32(h.stream), int64(len(body))
	c.pending.Add(1)
	if err = c.s.cfg.Appender.AppendPipelined(c.ctx, c.caller, r); err != nil {
		c.pending.Add(-1)
	}
	return err
}

// awaitCapacity blocks while MaxPending frames await a response.
func (c *conn) awaitCapacity() error {
	for c.pending.Load() >= int64(c.s.cfg.MaxPending) {
		if c.isDead() {
			return net.ErrClosed
		}
		select {
		case <-c.capacity:
		case <-c.ctx.Done():
			return errEnd // the frame is not accepted
		}
	}
	return nil
}
