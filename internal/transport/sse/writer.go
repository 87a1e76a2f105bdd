package sse

import (
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// bufferSize is how many bytes of events are buffered between writes. The buffer is outside the
// memory budget, so larger records are written without a copy.
const bufferSize = 16 << 10

// MediaType is the media type of an event stream.
const MediaType = "text/event-stream"

// CacheControl is the Cache-Control header of an event stream. Without no-transform, middleware that
// compresses responses holds events back until its buffer is full.
const CacheControl = "no-store, no-transform"

const retryMillis = "1000" // ms until a client reconnects

// Output is the connection that a Writer sends to.
type Output interface {
	// Start writes the response header.
	Start()
	// Send writes head and then tail.
	Send(head, tail []byte) error
	Flush() error
}

// Writer encodes a stream as server-sent events.
//
// Common client libraries depart from the HTML standard in two ways, which would lose records when
// they reconnect. The framing allows for both:
//
//   - Some ignore the id of an event without data. So a resumable stream opens with a "position"
//     event that has data.
//   - Some adopt an id as soon as they have read its line, although the rest of the event may never
//     arrive. So the id is an event's last field.
type Writer struct {
	// Resumable means that a client resumes at its last id, and not at a group's committed offsets.
	Resumable bool
	// Filtered adds the current id to heartbeats, so that a client that reconnects does not make the
	// broker read the records that did not match again.
	Filtered bool

	out      Output
	appendID func([]byte) []byte
	wrote    func(int)
	buf      []byte
}

// NewWriter returns a sink that writes to out.
func NewWriter(out Output) *Writer { return &Writer{out: out} }

// Open implements core.StreamSink.
func (w *Writer) Open(appendID func([]byte) []byte, wrote func(int), resumed bool) error {
	w.appendID, w.wrote = appendID, wrote
	w.buf = append(w.buf, "retry: "+retryMillis+"\n"...)
	if w.Resumable {
		w.buf = append(w.buf, "event: position\ndata: {}\n"...)
	}
	if !resumed {
		w.bufferID()
	}
	w.buf = append(w.buf, '\n')
	w.out.Start()
	return w.Flush()
}

// Record implements core.StreamSink.
func (w *Writer) Record(data []byte) error {
	w.buf = append(w.buf, "data: "...)
	if len(data) < bufferSize {
		w.buf = append(w.buf, data...)
	} else if err := w.send(data); err != nil {
		return err
	}
	w.buf = append(w.buf, '\n')
	w.bufferID()
	w.buf = append(w.buf, '\n')
	if len(w.buf) >= bufferSize {
		return w.send(nil)
	}
	return nil
}

// Skipped implements core.StreamSink.
func (w *Writer) Skipped(r core.LostRange, reason string) error {
	w.buf = append(w.buf, "event: skipped\n"...)
	return w.Record(fmt.Appendf(nil, `{"topic":%q,"partition":%d,"from":%d,"to":%d,"reason":%q}`, r.Topic, r.Partition, r.From, r.To, reason))
}

// Comment implements core.StreamSink.
func (w *Writer) Comment(text string) error {
	if w.Filtered && text == "" {
		w.bufferID()
	}
	w.buf = append(w.buf, strings.TrimSpace(": "+text)+"\n\n"...)
	return w.Flush()
}

// Flush implements core.StreamSink.
func (w *Writer) Flush() error {
	if err := w.send(nil); err != nil {
		return err
	}
	return w.out.Flush()
}

// bufferID buffers the line with the current id.
func (w *Writer) bufferID() {
	w.buf = append(w.buf, "id: "...)
	w.buf = w.appendID(w.buf)
	w.buf = append(w.buf, '\n')
}

// send writes the buffered events, followed by tail.
func (w *Writer) send(tail []byte) error {
	head := w.buf
	w.buf = w.buf[:0]
	w.wrote(len(head) + len(tail))
	return w.out.Send(head, tail)
}
