package interbroker

import (
	"fmt"
	"net"

	"github.com/skeinmq/skein/internal/core/topology"
)

// outFrame waits to be sent.
type outFrame struct {
	kind    byte
	size    int
	bufs    [][]byte
	release func()
}

func (f *outFrame) free() {
	if f.release != nil {
		f.release()
	}
}

// cost is what a frame takes of the bound.
func (f *outFrame) cost() int64 { return int64(f.size + frameHeader) }

// Send queues a frame and wakes the writer. A frame that is larger than the bound goes when nothing else waits.
func (c *dataConn) Send(kind byte, bufs [][]byte, release func()) error {
	return c.put(kind, bufs, release, true)
}

// Queue is Send that wakes nobody.
func (c *dataConn) Queue(kind byte, bufs [][]byte, release func()) error {
	return c.put(kind, bufs, release, false)
}

func (c *dataConn) put(kind byte, bufs [][]byte, release func(), wake bool) error {
	f := outFrame{kind: kind, bufs: bufs, release: release}
	for _, b := range bufs {
		f.size += len(b)
	}
	err := c.enqueue(f, wake)
	if err != nil {
		f.free()
	}
	return err
}

func (c *dataConn) enqueue(f outFrame, wake bool) error {
	if f.kind == kindHello {
		panic("interbroker: handler frame kinds must be greater than 0")
	}
	if f.size > c.maxSize {
		return fmt.Errorf("frame of %d bytes exceeds the limit of %d: %w", f.size, c.maxSize, topology.ErrTooLarge)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed.Load() {
		return ErrConnClosed
	}
	if c.queued > 0 && c.queued+f.cost() > c.max {
		c.metrics.full.Inc()
		return ErrQueueFull
	}
	c.unanswered.CompareAndSwap(0, 1)
	c.queue = append(c.queue, f)
	c.queued += f.cost()
	c.metrics.waiting.Add(float64(f.cost()))
	if wake && !c.sending {
		c.wake.Signal()
	}
	return nil
}

// Flush sends what is queued, as far as the connection takes it at once; the writer does the rest. While somebody else
// sends there is nothing to do: he takes what was queued meanwhile, or has the writer take it.
func (c *dataConn) Flush() {
	c.mu.Lock()
	if c.sending || len(c.queue) == 0 {
		c.mu.Unlock()
		return
	}
	if c.out.writer.try == nil || c.closed.Load() {
		c.wake.Signal()
		c.mu.Unlock()
		return
	}
	c.takeQueue()
	c.mu.Unlock()
	if !c.out.send(c, true) {
		c.mu.Lock()
		c.rest = true
		c.wake.Signal()
		c.mu.Unlock()
		return
	}
	c.sent()
}

// takeQueue makes the caller the one who sends. c.mu is held.
func (c *dataConn) takeQueue() {
	c.sending = true
	c.out.frames, c.queue = c.queue, c.out.frames[:0]
}

// sent ends what takeQueue began.
func (c *dataConn) sent() {
	bytes, frames, err := c.out.bytes, len(c.out.frames), c.out.err
	c.out.bytes, c.out.at, c.out.err = 0, 0, nil
	c.mu.Lock()
	c.sending, c.rest = false, false
	c.queued -= bytes
	if len(c.queue) > 0 || c.closed.Load() {
		c.wake.Signal()
	}
	c.mu.Unlock()
	c.metrics.waiting.Sub(float64(bytes))
	if err != nil {
		c.Close() // the reader ends too; further Sends fail
	} else {
		c.metrics.sent(frames, bytes)
		if c.crossZone != nil {
			c.crossZone.Add(float64(bytes))
		}
	}
}

// write sends what Flush does not, until the connection is closed, then releases the rest.
func (c *dataConn) write() {
	for c.takeTurn() {
		c.out.send(c, false)
		c.sent()
	}
}

// takeTurn waits for something to send, and makes the writer the one who does; false when the connection is closed and the
// queue empty.
func (c *dataConn) takeTurn() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.rest:
			c.rest = false
			return true
		case c.sending:
		case len(c.queue) > 0:
			c.takeQueue()
			return true
		case c.closed.Load():
			return false
		}
		c.wake.Wait()
	}
}

const (
	// arenaBytes is what a connection has for headers and small payloads of one write.
	arenaBytes = 64 << 10
	// smallPayload is copied behind its header instead of taking a place of its own in the write.
	smallPayload = 512
	// maxParts is how many pieces one writev takes (IOV_MAX of Linux).
	maxParts = 1024
)

// outgoing is what is being sent on a connection. It belongs to the one who sends.
type outgoing struct {
	frames []outFrame
	at     int   // frames before it are sent
	n      int   // frames from there on that parts has
	bytes  int64 // of frames, sent or given up
	err    error // no more is sent

	parts [][]byte    // of one write
	bufs  net.Buffers // what of parts is not written
	arena []byte      // headers and small payloads of parts
	open  int         // where the last part begins in arena, -1 when it is not there

	writer *socketWriter
}

func (o *outgoing) init(nc net.Conn) {
	o.arena, o.open, o.writer = make([]byte, 0, arenaBytes), -1, newSocketWriter(nc)
}

// send sends the frames. With try it stops where c does not take more at once, and returns false.
func (o *outgoing) send(c *dataConn, try bool) bool {
	for o.at < len(o.frames) {
		if o.n == 0 {
			o.n = o.gather(o.frames[o.at:])
			o.bufs = o.parts
		}
		if o.err == nil && c.closed.Load() {
			o.err = ErrConnClosed
		}
		if o.err == nil {
			c.metrics.writes.Inc()
			var done bool
			if done, o.err = o.writer.write(&o.bufs, try); o.err == nil && !done {
				return false
			}
		}
		o.reset()
		for i := range o.frames[o.at : o.at+o.n] {
			f := &o.frames[o.at+i]
			o.bytes += f.cost()
			f.free()
			*f = outFrame{}
		}
		o.at, o.n = o.at+o.n, 0
	}
	return true
}

// gather puts as many frames into parts as one write takes, at least one, and tells how many.
func (o *outgoing) gather(frames []outFrame) int {
	for i := range frames {
		f := &frames[i]
		need := frameHeader
		if f.size <= smallPayload {
			need += f.size
		}
		if i > 0 && (len(o.parts)+len(f.bufs)+1 > maxParts || len(o.arena)+need > cap(o.arena)) {
			return i
		}
		at := len(o.arena)
		o.arena = o.arena[:at+frameHeader]
		putFrameHeader(o.arena[at:], f.kind, f.size, f.bufs)
		if f.size <= smallPayload {
			for _, b := range f.bufs {
				o.arena = append(o.arena, b...)
			}
		}
		if o.open < 0 {
			o.open = at
			o.parts = append(o.parts, nil)
		}
		o.parts[len(o.parts)-1] = o.arena[o.open:]
		if f.size > smallPayload {
			o.open = -1
			o.parts = append(o.parts, f.bufs...)
		}
	}
	return len(frames)
}

// reset empties parts, so that nothing of the frames is held.
func (o *outgoing) reset() {
	clear(o.parts)
	o.parts, o.arena, o.open, o.bufs = o.parts[:0], o.arena[:0], -1, nil
}

// consume drops the first n bytes of bufs.
func consume(bufs *net.Buffers, n int) {
	b := *bufs
	for len(b) > 0 && n >= len(b[0]) {
		n -= len(b[0])
		b[0] = nil
		b = b[1:]
	}
	if n > 0 {
		b[0] = b[0][n:]
	}
	*bufs = b
}
