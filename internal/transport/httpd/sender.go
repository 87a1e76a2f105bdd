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
	// maxPausedStreams bounds those bytes for a Server.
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
	ctx, cancel := context.WithCancel(drainContext(w.in.Context()))
	defer cancel()
	if w.in.ProtoMajor > 1 {
		defer context.AfterFunc(w.in.Context(), cancel)()
		resume, mayWait := w.server.pauseStream(ConnOf(w.in.Context()))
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

// pauseStream reports whether a stream of c may wait. The caller calls resume in either case.
func (s *Server) pauseStream(c *Conn) (resume func(), mayWait bool) {
	isOnlyOne := c.pausedStreams.Add(1) == 1
	isWithinBound := s.pausedStreams.Add(1) <= maxPausedStreams
	resume = func() {
		c.pausedStreams.Add(-1)
		s.pausedStreams.Add(-1)
	}
	return resume, isOnlyOne && isWithinBound
}

// Interrupt implements Sender.
func (w *response) Interrupt() { _ = w.setReadDeadline(time.Now()) }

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
