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

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// conn is one connection: a reader that parses frames in place and puts their records into the Coalescer in
// order, and a writer that sends the answers of a round in one write. There is nothing per message but an entry in the
// list of answers.
type conn struct {
	s   *Server
	nc  net.Conn
	ctx context.Context // ends when the server drains: the reader waits for nothing then

	// Only the reader uses these.
	buf        []byte // buf[at:] was read and is not parsed
	at         int
	held       int64 // of the memory budget, for a large buffer
	reading    deadline
	frames     uint64    // begun
	framesThen uint64    // when the deadline was set
	frameSince time.Time // when the deadline was set
	caller     core.Caller
	request    core.AppendRequest // reused, which also saves allocating an unchanged topic name
	body       produceBody        // the source of request

	pending atomic.Int64  // frames taken and not answered
	room    chan struct{} // one token: pending fell
	work    chan struct{} // one token: there is something to write, or no more will come

	mu       sync.Mutex
	ready    []core.AppendAck // under mu: of rounds that are done
	direct   []byte           // under mu: frames that answer at once
	directN  int              // under mu: how many
	ended    bool             // under mu: the reader takes no further frame
	dead     bool             // under mu: the client is gone, nothing is written
	draining bool             // under mu: the read deadline stays in the past
}

func newConn(ctx context.Context, s *Server, nc net.Conn) *conn {
	c := &conn{
		s: s, nc: nc, ctx: ctx,
		buf:  make([]byte, 0, minReadBuffer),
		room: make(chan struct{}, 1),
		work: make(chan struct{}, 1),
	}
	c.request = core.AppendRequest{
		Records: &c.body, SameKey: true,
		Stream: &core.AppendStream{MemoryWait: s.cfg.BusyTimeout, OnAcks: c.answer},
	}
	return c
}

// errEnd ends a connection after what is in flight has been answered. The client was told why.
var errEnd = errors.New("end of connection")

// serve runs the connection to its end.
func (c *conn) serve() {
	written := make(chan struct{})
	go func() {
		defer close(written)
		c.writeAnswers()
	}()
	err := c.readFrames()
	if err != nil && !errors.Is(err, errEnd) && !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.s.log.Debug().Err(err).Stringer("peer", c.nc.RemoteAddr()).Msg("connection lost")
	}
	c.s.cfg.Budget.Release(c.held)
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	notify(c.work)
	<-written
	c.hangUp(errors.Is(err, io.EOF))
}

// hangUp closes the connection so that the client gets the last answers: closing with unread bytes would reset it.
func (c *conn) hangUp(atEnd bool) {
	defer func() { _ = c.nc.Close() }()
	half, ok := c.nc.(interface{ CloseWrite() error })
	if atEnd || !ok || c.isDead() || half.CloseWrite() != nil {
		return
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = io.CopyN(io.Discard, c.nc, 1<<20)
}

// stopReading has the reader take no further frame.
func (c *conn) stopReading() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.draining = true
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
}

// kill ends the connection whatever is in flight.
func (c *conn) kill() {
	c.mu.Lock()
	c.dead = true
	c.mu.Unlock()
	_ = c.nc.Close()
	notify(c.work)
	notify(c.room)
}

func (c *conn) isDead() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dead
}

// notify leaves a token, unless there is one.
func notify(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// readFrames takes frames until the connection ends or the server drains.
func (c *conn) readFrames() error {
	c.setDeadline(deadlineStartup)
	for started := false; ; {
		if err := c.need(frameHeaderSize); err != nil {
			return err
		}
		h, err := parseFrameHeader(c.buf[c.at:])
		if err != nil {
			return c.refuseAndEnd(h.stream, err.Error())
		}
		switch {
		case started:
			err = c.frame(h)
		case h.op == opStartup && h.length == 0 && h.version == frameVersion:
			started = true
			c.setDeadline(deadlineNone)
			c.at += frameHeaderSize
			c.answerDirect(h.stream, opReady, 0, "")
		case h.op == opStartup && h.version != frameVersion:
			err = c.refuseAndEnd(h.stream, fmt.Sprintf("Unsupported protocol version %d; expected %d", h.version, frameVersion))
		default:
			err = c.refuseAndEnd(h.stream, "Invalid first message")
		}
		if err != nil {
			return err
		}
	}
}

// refuseAndEnd answers with an error after which the stream cannot go on.
func (c *conn) refuseAndEnd(stream uint16, text string) error {
	c.refuse(stream, codeServer, text, ingest.Invalid)
	return errEnd
}

// frame takes one frame, whose header is h and is still in the buffer.
func (c *conn) frame(h frameHeader) error {
	c.frames++
	if err := c.waitRoom(); err != nil {
		return err
	}
	limit := c.s.cfg.MaxRequestBytes
	switch {
	case h.version != frameVersion:
		c.refuse(h.stream, codeServer, fmt.Sprintf("Unsupported protocol version %d; expected %d", h.version, frameVersion), ingest.Invalid)
		return c.skip(h)
	case h.op == opHeartbeat:
		c.answerDirect(h.stream, opReady, 0, "")
		return c.skip(h)
	case h.op != opProduce:
		c.refuse(h.stream, codeServer, "Only producer operations are supported", ingest.Invalid)
		return c.skip(h)
	case uint64(h.length) > uint64(limit):
		c.refuse(h.stream, codeServer, fmt.Sprintf("The frame has %d bytes; the limit is %d", h.length, limit), ingest.Invalid)
		return c.skip(h)
	}
	size := frameHeaderSize + int(h.length)
	if err := c.need(size); err != nil {
		if errors.Is(err, topology.ErrBusy) {
			code, text := binaryError(err)
			c.refuse(h.stream, code, text, ingest.Busy)
			return c.skip(h)
		}
		return err
	}
	body := c.buf[c.at+frameHeaderSize : c.at+size]
	if err := c.produce(h, body); err != nil {
		code, text := binaryError(err)
		c.refuse(h.stream, code, text, ingest.OutcomeOf(err))
	}
	c.at += size
	return nil
}

// produce puts the records of one PRODUCE into the round that fills. An error means that nothing was written and is the
// answer.
func (c *conn) produce(h frameHeader, body []byte) (err error) {
	defer func() { c.body = produceBody{} }() // it would pin a large read buffer
	if c.body, err = parseProduce(h.flags, body); err != nil {
		return err
	}
	r := &c.request
	if string(c.body.topic) != r.Topic {
		r.Topic = string(c.body.topic)
	}
	r.Tag, r.BodyBytes = uint32(h.stream), int64(len(body))
	c.pending.Add(1)
	if _, err = c.s.cfg.Appender.Append(c.ctx, c.caller, r); err != nil {
		c.pending.Add(-1)
	}
	return err
}

// waitRoom waits while too many frames are not answered.
func (c *conn) waitRoom() error {
	for c.pending.Load() >= int64(c.s.cfg.MaxPending) {
		if c.isDead() {
			return net.ErrClosed
		}
		select {
		case <-c.room:
		case <-c.ctx.Done():
			return errEnd // the frame is not taken
		}
	}
	return nil
}
