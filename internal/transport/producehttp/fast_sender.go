package producehttp

import (
	"context"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

// The fast path reads nothing while it serves a request. It looks for a disconnect only once the
// request has to wait, because that takes a goroutine.

// senderWatch is the state of fastConn.Watch for the current request.
type senderWatch struct {
	start   sync.Once
	present context.Context
	stop    func() // nil until the first Watch
}

// Watch implements core.Sender.
func (c *fastConn) Watch() context.Context {
	c.watch.start.Do(func() {
		present, giveUp := context.WithCancel(context.Background())
		c.watch.present = present
		c.watch.stop = c.watchDisconnect(httpd.UnlessHalfClosed(giveUp))
	})
	return c.watch.present
}

// endWatch undoes Watch after Append has returned.
func (c *fastConn) endWatch() {
	if c.watch.stop == nil {
		return
	}
	c.watch.stop()
	c.watch = senderWatch{}
	c.setDeadline(c.l.f.cfg.ReadTimeout)
}

// Wait implements httpd.Sender.
func (c *fastConn) Wait(isArriving bool) (ctx context.Context, done func()) {
	ctx, cancel := httpd.WithClientTimeout(c.l.f.accepting, string(c.head.timeout))
	stopWatching := func() {}
	if !isArriving {
		stopWatching = c.watchDisconnect(httpd.UnlessHalfClosed(cancel))
	}
	return ctx, func() {
		stopWatching()
		cancel()
		c.setDeadline(c.l.f.cfg.ReadTimeout)
	}
}

// watchDisconnect calls onEnd if the next read fails, as it also does at stop. A client that has sent
// further input is not watched. The caller must set a read deadline after stop.
//
// If the read gets a byte of the next request, stop puts it in the place of the last consumed one,
// because the head still refers to the others. Until then, that one may belong to a body in use.
func (c *fastConn) watchDisconnect(onEnd func()) (stop func()) {
	if c.at < c.end {
		return func() {}
	}
	_ = c.nc.SetReadDeadline(time.Time{})
	var next [1]byte
	var n int
	var watching sync.WaitGroup
	watching.Go(func() {
		n, _ = c.nc.Read(next[:])
		if n == 0 {
			onEnd()
		}
	})
	return func() {
		c.Interrupt()
		watching.Wait()
		if n > 0 {
			c.at--
			c.buf[c.at] = next[0]
		}
	}
}

// Interrupt implements httpd.Sender.
func (c *fastConn) Interrupt() { _ = c.nc.SetReadDeadline(time.Now()) }
