package consuming

import (
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A client has stalled when it takes longer than stallTimeout to accept stallBytes.
const (
	stallTimeout = 2 * time.Second
	stallBytes   = 16 * frameBytes // whole HTTP/2 frames: see binaryForm.finish
)

// responseWriter writes a response whose memory is reserved. It disconnects a stalled client while
// other requests are queued for memory.
type responseWriter struct {
	s  *Service
	w  http.ResponseWriter
	rc *http.ResponseController

	mu      sync.Mutex
	stall   *time.Timer
	writing bool // rc may be used only while the handler runs
}

func (s *Service) newResponseWriter(w http.ResponseWriter) *responseWriter {
	return &responseWriter{s: s, w: w, rc: http.NewResponseController(w)}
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

func (w *responseWriter) watch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing = true
	if w.stall == nil {
		w.stall = time.AfterFunc(stallTimeout, w.stalled)
	} else {
		w.stall.Reset(stallTimeout)
	}
}

func (w *responseWriter) unwatch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing {
		w.writing = false
		w.stall.Stop()
	}
}

func (w *responseWriter) stalled() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !w.writing:
	case w.s.queuedForMemory() > 0:
		_ = w.rc.SetWriteDeadline(time.Unix(1, 0)) // fails the blocked write
	default:
		w.stall.Reset(stallTimeout / 8)
	}
}
