package httpd

import (
	"context"
	"net/http"
	"time"
)

// On HTTP/2, the bytes of a body that waits for memory pile up in the server, and use up the flow
// control window that all streams of the connection share. The connection's window is therefore twice
// that of a stream, and only one of its streams may wait. Others are rejected at once, which on HTTP/2
// costs their senders little.
const (
	streamWindow = 1 << 20
	// maxPausedStreams bounds those bytes for a Server. Further streams borrow them from Pools.Bodies.
	maxPausedStreams = 16
)

// keptBodyBytes is the unread part of a body up to which net/http discards it and keeps the connection.
const keptBodyBytes = 256 << 10

// SenderOf returns the sender of the request that w responds to, or nil outside a Server.
func SenderOf(w http.ResponseWriter) Sender {
	if rw := responseOf(w); rw != nil {
		return rw
	}
	return nil
}

// Pause implements Sender.
func (w *response) Pause(wait func(context.Context) error) error {
	ctx, cancel := WithClientTimeout(drainContext(w.in.Context()), w.in.Header.Get(TimeoutHeader))
	defer cancel()
	if w.in.ProtoMajor > 1 {
		defer context.AfterFunc(w.in.Context(), cancel)()
		resume, mayWait := w.pauseStream()
		defer resume()
		if !mayWait {
			cancel()
		}
	}
	// An expired deadline cannot be extended on HTTP/2.
	_ = w.setReadDeadline(time.Time{})
	err := wait(ctx)
	_ = w.setReadDeadline(time.Now().Add(w.server.cfg.ReadTimeout))
	return err
}

// pauseStream reports whether the stream may wait. The caller calls resume in either case.
func (w *response) pauseStream() (resume func(), mayWait bool) {
	c, s, pool := ConnOf(w.in.Context()), w.server, w.pools.Bodies
	isOnlyOne := c.pausedStreams.Add(1) == 1
	if s.pausedStreams.Add(1) <= maxPausedStreams {
		return func() {
			c.pausedStreams.Add(-1)
			s.pausedStreams.Add(-1)
		}, isOnlyOne
	}
	s.pausedStreams.Add(-1)
	loan := pool.Lease(CallerOf(w.in).Principal)
	mayBorrow := pool != nil && pool.Used() < pool.Limit()/2 // the rest is for the pool's own requests
	hasLoan := mayBorrow && loan.Grow(streamWindow) == nil
	return func() {
		c.pausedStreams.Add(-1)
		loan.Release()
	}, isOnlyOne && hasLoan
}

// Interrupt implements Sender.
func (w *response) Interrupt() { _ = w.setReadDeadline(time.Now()) }

// SharesConnection implements Sender.
func (w *response) SharesConnection() bool { return ConnOf(w.in.Context()).requests.Load() > 1 }

func (w *response) setReadDeadline(t time.Time) error {
	return http.NewResponseController(w.ResponseWriter).SetReadDeadline(t)
}

// discardRejected lets the sender of a large HTTP/1 body read its error response; see DiscardRejected.
func (w *response) discardRejected() {
	r := w.in
	mayBeLarge := r.ContentLength < 0 || r.ContentLength >= keptBodyBytes
	isRejected := w.status >= http.StatusBadRequest && w.status != http.StatusRequestTimeout
	if r.ProtoMajor > 1 || !mayBeLarge || !isRejected {
		return
	}
	isDismissed := w.Header().Get("Connection") == "close"
	isDelimited := w.Header().Get("Content-Length") != "" // otherwise it ends only with the handler
	if isDismissed || !isDelimited {
		return
	}
	w.Flush()
	_ = w.setReadDeadline(time.Now().Add(discardPause))
	if _, err := r.Body.Read(nil); err != nil {
		return // the body has ended, so the connection may stay open
	}
	_ = CloseWrite(ConnOf(r.Context()).nc)
	DiscardRejected(r.Body, w.setReadDeadline, w.server.cfg.ReadTimeout)
}
