package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"time"
)

// Bounds of one connection.
const (
	maxStreams   = 60_000
	writeSize    = 64 << 10
	drainTimeout = 30 * time.Second // for the last answers
	dialTimeout  = 5 * time.Second
)

// binaryConn is a connection of the binary protocol: run writes frames, one goroutine reads answers. A frame holds a
// stream, which is free again when its answer has come.
type binaryConn struct {
	p    *Producer
	nc   net.Conn
	in   *bufio.Reader
	free chan uint16 // streams

	mu   sync.Mutex
	sent []flight // by stream
}

// flight is a frame without an answer.
type flight struct {
	due     time.Time
	records int // 0: none
}

// dialBinary connects and shakes hands.
func dialBinary(ctx context.Context, p *Producer, addr string) (sender, error) {
	nc, err := p.dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("connect to the binary produce port %s: %w", addr, err)
	}
	streams := max(1, min(maxStreams, p.cfg.InFlight/p.cfg.Connections/p.framing()))
	c := &binaryConn{p: p, nc: nc, in: bufio.NewReaderSize(nc, 64<<10), free: make(chan uint16, streams), sent: make([]flight, streams+1)}
	for s := range streams {
		c.free <- uint16(s + 1)
	}
	if err := c.handshake(); err != nil {
		nc.Close()
		return nil, fmt.Errorf("handshake with %s: %w", addr, err)
	}
	return c, nil
}

// framing is how many records go in one frame: they share a key, so with keys it is one.
func (p *Producer) framing() int {
	if p.cfg.Keys > 0 {
		return 1
	}
	return p.cfg.Batch
}

func (c *binaryConn) handshake() error {
	if err := c.nc.SetDeadline(time.Now().Add(dialTimeout)); err != nil {
		return err
	}
	if _, err := c.nc.Write(appendFrameHeader(nil, 0, opStartup, 0)); err != nil {
		return err
	}
	var buf [frameHeader + maxErrorBody]byte
	r, err := readResponse(c.in, &buf)
	if err != nil {
		return err
	}
	if r.op != opReady {
		return fmt.Errorf("%w: op %d %q instead of ready", errProtocol, r.op, r.text)
	}
	return c.nc.SetDeadline(time.Time{})
}

func (c *binaryConn) close() { c.nc.Close() }

// run sends records until the source is empty or ctx ends, and waits for the answers.
func (c *binaryConn) run(ctx context.Context, s *source) error {
	// A write that hangs after the end of the load counts as a broken connection.
	defer context.AfterFunc(ctx, func() { _ = c.nc.SetWriteDeadline(time.Now().Add(drainTimeout)) })()
	reading, endReading := context.WithCancelCause(context.Background())
	go func() { endReading(c.read()) }()
	err := c.write(ctx, reading, s)
	_ = c.nc.SetReadDeadline(time.Now().Add(drainTimeout))
	for i := 0; i < cap(c.free) && err == nil; i++ {
		select {
		case <-c.free:
		case <-reading.Done():
			err = context.Cause(reading)
		}
	}
	c.nc.Close()
	<-reading.Done()
	for _, f := range c.sent {
		if f.records > 0 { // they may be stored or not
			c.p.lost(f.records, "no answer, the connection broke")
		}
	}
	return err
}

// write sends a frame on each free stream, and flushes whenever it must wait.
func (c *binaryConn) write(ctx, reading context.Context, s *source) error {
	out := bufio.NewWriterSize(c.nc, writeSize)
	var frame []byte
	for s.pause(ctx) && reading.Err() == nil {
		select {
		case stream := <-c.free:
			n := s.claim(c.p.framing())
			if n == 0 {
				c.free <- stream
				return out.Flush()
			}
			frame = c.appendFrame(frame[:0], stream, n, s)
			_, err := out.Write(frame)
			if err == nil && (len(c.free) == 0 || !s.ready(time.Now())) {
				err = out.Flush()
			}
			if err != nil {
				return err
			}
		case <-ctx.Done():
		case <-reading.Done():
		}
	}
	return cmp.Or(context.Cause(reading), out.Flush())
}

// appendFrame appends a produce frame with n records to an empty buffer, and counts it as sent.
func (c *binaryConn) appendFrame(buf []byte, stream uint16, n int, s *source) []byte {
	index, key := s.pick()
	buf = appendProduceHead(appendFrameHeader(buf, stream, opProduce, 0), key, c.p.cfg.Topic)
	f, now := flight{records: n}, time.Now()
	for range n {
		at, due := len(buf), s.next(now)
		f.due = cmp.Or(f.due, due)
		buf = s.record(append(buf, 0, 0, 0, 0), index, due)
		binary.BigEndian.PutUint32(buf[at:], uint32(len(buf)-at-4))
	}
	setFrameBody(buf, 0)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent[stream] = f
	return buf
}

// read counts responses and frees their streams, until the connection ends.
func (c *binaryConn) read() error {
	var buf [frameHeader + maxErrorBody]byte
	for {
		r, err := readResponse(c.in, &buf)
		if err != nil {
			return fmt.Errorf("read from %s: %w", c.nc.RemoteAddr(), err)
		}
		var f flight
		c.mu.Lock()
		if int(r.stream) < len(c.sent) {
			f, c.sent[r.stream] = c.sent[r.stream], flight{}
		}
		c.mu.Unlock()
		switch {
		case f.records == 0:
			return fmt.Errorf("%w: an answer on stream %d, which waits for none", errProtocol, r.stream)
		case r.op == opProduceResponse:
			c.p.answered(f.due, f.records)
		default:
			c.p.lost(f.records, fmt.Sprintf("code %d: %s", r.code, r.text))
		}
		c.free <- r.stream
	}
}
