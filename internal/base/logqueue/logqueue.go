// Package logqueue keeps a log output that blocks, such as a pipe whose reader has stalled, from
// stopping the goroutines that log. Many of them hold locks.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

const (
	// patience is how long a line may be late before writers stop waiting for the output.
	patience = 100 * time.Millisecond
	// maxBytes bounds the lines that wait.
	maxBytes = 4 << 20
)

// Writer passes lines to an output in order. It is safe for concurrent use.
//
//  1. While the output keeps up, Write returns after its line is written, so a crash loses none.
//  2. While the oldest line is late, Write only queues its own.
//  3. While the queue is full, Write drops its line.
//
// A goroutine runs only while lines wait.
type Writer struct {
	out io.Writer

	mu      sync.Mutex
	lines   []line // the first is being written
	bytes   int
	dropped int64
}

type line struct {
	text    []byte
	queued  time.Time
	written chan struct{}
}

// New returns a Writer. It ignores the errors of out, which it has nowhere to report.
func New(out io.Writer) *Writer { return &Writer{out: out} }

// Write never fails, and waits for at most a tenth of a second.
func (w *Writer) Write(text []byte) (int, error) {
	written, remaining := w.enqueue(text)
	if remaining > 0 {
		wait.For(written, remaining)
	}
	return len(text), nil
}

// enqueue returns for how long the caller should wait for written.
func (w *Writer) enqueue(text []byte) (written <-chan struct{}, remaining time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes >= maxBytes {
		w.dropped++
		return nil, 0
	}
	l := line{text: bytes.Clone(text), queued: time.Now(), written: make(chan struct{})}
	w.lines = append(w.lines, l)
	w.bytes += len(text)
	if len(w.lines) == 1 {
		go w.drain(l)
	}
	return l.written, patience - time.Since(w.lines[0].queued)
}

func (w *Writer) drain(l line) {
	for more := true; more; l, more = w.next() {
		_, _ = w.out.Write(l.text)
	}
}

// next removes the line that has been written, and returns the one after it.
func (w *Writer) next() (_ line, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.lines[0].written)
	w.bytes -= len(w.lines[0].text)
	w.lines[0] = line{}
	w.lines = w.lines[1:]
	if len(w.lines) == 0 {
		return line{}, false
	}
	return w.lines[0], true
}

// Flush waits up to limit for the lines that are queued now.
func (w *Writer) Flush(limit time.Duration) {
	w.mu.Lock()
	var last line
	if len(w.lines) > 0 {
		last = w.lines[len(w.lines)-1]
	}
	w.mu.Unlock()
	if last.written != nil {
		wait.For(last.written, limit)
	}
}

// Delay returns how long the oldest unwritten line has waited, or 0.
func (w *Writer) Delay() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.lines) == 0 {
		return 0
	}
	return time.Since(w.lines[0].queued)
}

// Dropped returns how many lines have been dropped.
func (w *Writer) Dropped() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dropped
}
