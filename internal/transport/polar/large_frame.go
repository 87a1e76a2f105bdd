package polar

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// largeFrameWait is how long a frame waits for its turn in Config.Bodies before it is rejected.
const largeFrameWait = 10 * time.Second

// largeFrame is the body of a PRODUCE that exceeds the read buffer. It arrives in the spool, like
// that of an HTTP request, so a slow sender holds no memory that others wait for.
type largeFrame struct {
	c    *conn
	left int64 // unread bytes
}

// handleLargeFrame handles such a frame, whose header h is at the front of the buffer.
func (c *conn) handleLargeFrame(h frameHeader) error {
	c.at += frameHeaderSize
	frame := &largeFrame{c: c, left: int64(h.length)}
	share := c.s.cfg.Bodies.Lease(c.caller.Principal)
	defer share.Release()
	upload := httpd.Upload{Spool: c.s.cfg.Spool, Lease: &share, Sender: frame, Length: frame.left, Limit: frame.left, Copies: 1}
	body, err := upload.Receive(frame)
	if err == nil {
		defer body.Release()
		err = c.produce(h, body.Bytes)
	} else if !errors.Is(err, topology.ErrBusy) && frame.left > 0 {
		return err
	}
	if err != nil {
		code, text := encodeError(err)
		c.reject(h.stream, code, text, ingest.OutcomeOf(err))
	}
	return c.discard(frame.left)
}

// Read starts with the bytes in the connection's buffer.
func (f *largeFrame) Read(p []byte) (n int, err error) {
	c := f.c
	if c.at < len(c.buf) {
		n = copy(p, c.buf[c.at:])
		c.at += n
	} else {
		c.setDeadline(deadlineFrame)
		n, err = c.nc.Read(p)
	}
	f.left -= int64(n)
	return n, err
}

// Wait implements httpd.Sender.
func (f *largeFrame) Wait(bool) (ctx context.Context, done func()) {
	f.c.setDeadline(deadlineNone) // the next read restarts the frame's deadline
	return context.WithTimeout(f.c.ctx, largeFrameWait)
}

// Interrupt implements httpd.Sender. It does nothing, because Config.FrameTimeout soon ends a stall.
func (f *largeFrame) Interrupt() {}
