package httpd

import (
	"bytes"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// A connection above the limit gets one fixed response. A broker that is full is still alive, so a
// liveness probe gets 200; restarting the broker would only move its clients to the next one.
const (
	overflowReaders = 8 // connections above the limit whose request is being read, per listener
	overflowTimeout = 250 * time.Millisecond

	livenessRequest  = "GET /healthz/live "
	livenessResponse = "HTTP/1.1 200 OK\r\nCache-Control: no-store\r\nContent-Type: text/plain; charset=utf-8\r\n" +
		"Connection: close\r\nContent-Length: 3\r\n\r\nok\n"
	busyResponse = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nSkein-Reason: " + ReasonBusy +
		"\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
)

// overflow responds to the connections of one listener that are above the limit.
type overflow struct {
	mu      sync.Mutex
	readers []overflowReader // oldest first; some may be done
	closed  bool
}

type overflowReader struct {
	conn net.Conn
	done chan struct{}
}

// stop makes the reader respond now, and waits until it has closed its connection.
func (r overflowReader) stop() {
	_ = r.conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	<-r.done
}

// serve takes over c. It displaces the oldest reader if necessary, so that silent connections
// cannot keep a probe out.
func (o *overflow) serve(c net.Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		_ = c.Close()
		return
	}
	if len(o.readers) == overflowReaders {
		o.readers[0].stop()
		o.readers = slices.Delete(o.readers, 0, 1)
	}
	done := make(chan struct{})
	o.readers = append(o.readers, overflowReader{c, done})
	_ = c.SetReadDeadline(time.Now().Add(overflowTimeout))
	go func() {
		defer close(done)
		request, response := make([]byte, 1<<10), busyResponse
		if n, _ := io.ReadAtLeast(c, request, len(livenessRequest)); bytes.HasPrefix(request[:n], []byte(livenessRequest)) {
			response = livenessResponse
		}
		_ = c.SetWriteDeadline(time.Now().Add(overflowTimeout))
		_, _ = io.WriteString(c, response)
		_ = c.Close()
	}()
}

// close returns when all readers have ended.
func (o *overflow) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	for _, r := range o.readers {
		r.stop()
	}
}
