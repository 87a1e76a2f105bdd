package consumehttp

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// WriteRecords writes a whole response within WriteTimeout. No lock is held meanwhile.
//
// On HTTP/2 the last byte stays buffered until the handler returns, so it is sent with END_STREAM.
// A client that stops at Content-Length resets the stream, and a reset that raced with the final
// flush would make a complete response look aborted.
func (a *API) WriteRecords(w http.ResponseWriter, r *http.Request, body core.Payload) (int, error) {
	parts, length := body.Parts, body.Len()
	h := w.Header()
	h.Set("Content-Type", body.ContentType)
	h.Set("Content-Length", strconv.Itoa(length))
	out := a.newResponseWriter(w, r)
	_ = out.rc.SetWriteDeadline(time.Now().Add(a.cfg.WriteTimeout)) // fails only without a connection
	defer out.close()
	w.WriteHeader(http.StatusOK)
	if len(body.Files) > 0 {
		writeFile := out.sendFile
		if copiesFiles(r) {
			writeFile = out.copyFile
		}
		rest, err := out.writeFiles(parts[0], body.Files, writeFile)
		if err != nil {
			return 0, err
		}
		parts = [][]byte{rest}
	}
	var held []byte
	if last := len(parts) - 1; r.ProtoMajor >= 2 && last >= 0 && len(parts[last]) > 0 {
		end := len(parts[last]) - 1
		parts[last], held = parts[last][:end], parts[last][end:]
	}
	for _, p := range parts {
		if err := out.write(p); err != nil {
			return 0, err
		}
	}
	if err := out.flush(); err != nil {
		return 0, err
	}
	if len(held) > 0 {
		if _, err := w.Write(held); err != nil {
			return 0, err
		}
		if err := r.Context().Err(); err != nil {
			return 0, err
		}
	}
	return length, nil
}

// A client has stalled when it takes longer than StallTimeout to accept stallBytes.
const (
	StallTimeout = 2 * time.Second
	stallBytes   = 16 * codec.FrameBytes // whole HTTP/2 frames: see binaryEncoder.Finish
)

// responseWriter writes a response whose memory is reserved. It disconnects a stalled client while
// other requests are queued for memory.
type responseWriter struct {
	contended func() bool
	w         http.ResponseWriter
	rc        *http.ResponseController

	// The timer is not moved for each write, which would be a large part of a small event's cost.
	mu      sync.Mutex
	stall   *time.Timer
	isArmed bool      // stall will fire
	began   time.Time // of the write in progress, or zero; rc may be used only while the handler runs
}

// newResponseWriter returns a writer, which the caller must close.
func (a *API) newResponseWriter(w http.ResponseWriter, r *http.Request) *responseWriter {
	contended := func() bool { return a.cfg.Fetcher.MemoryContended(httpd.CallerOf(r)) }
	return &responseWriter{contended: contended, w: w, rc: http.NewResponseController(w)}
}

func (w *responseWriter) write(p []byte) error {
	defer w.unwatch()
	for piece := range slices.Chunk(p, stallBytes) {
		w.watch()
		if _, err := w.w.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

func (w *responseWriter) flush() error {
	w.watch()
	defer w.unwatch()
	if err := w.rc.Flush(); !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	return nil
}

// close stops the timer, and clears the connection's write deadline.
func (w *responseWriter) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stall != nil {
		w.stall.Stop()
	}
	_ = w.rc.SetWriteDeadline(time.Time{}) // fails only without a connection
}

func (w *responseWriter) watch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = time.Now()
	switch {
	case w.stall == nil:
		w.stall = time.AfterFunc(StallTimeout, w.checkStall)
	case !w.isArmed:
		w.stall.Reset(StallTimeout)
	}
	w.isArmed = true
}

func (w *responseWriter) unwatch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = time.Time{}
}

func (w *responseWriter) checkStall() {
	w.mu.Lock()
	defer w.mu.Unlock()
	left := StallTimeout - time.Since(w.began)
	switch {
	case w.began.IsZero():
		w.isArmed = false
	case left > 0:
		w.stall.Reset(left)
	case w.contended():
		w.isArmed = false
		_ = w.rc.SetWriteDeadline(time.Unix(1, 0)) // fails the blocked write
	default:
		w.stall.Reset(StallTimeout / 8)
	}
}
