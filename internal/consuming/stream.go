package consuming

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// A stream is an answer that goes on: records of a topic as server-sent events (docs/http-api.md, "Stream"). Its handler
// writes; for each broker that has something there is a loop that fetches and hands over one batch of items at a time, and
// goes on only when that is written. So a client that reads slowly holds one batch for each broker, and a stream with
// nothing to tell holds no buffer. What is read from where is in streamfree.go and streamgroup.go.

// StreamConfig tunes streams. Any zero field means its default.
type StreamConfig struct {
	Most       int           // at one time; default 1,000
	Partitions int           // of one without a group; default 256
	Heartbeat  time.Duration // between signs of life of one with nothing to tell; default 15s
}

func (c *StreamConfig) fill() {
	setDefault(&c.Most, 1000)
	setDefault(&c.Partitions, 256)
	setDefault(&c.Heartbeat, 15*time.Second)
}

// errStreams means that no further stream fits. HTTP 429.
var errStreams = fmt.Errorf("as many streams are open as this broker allows: %w", topology.ErrBusy)

const (
	streamType = "text/event-stream"

	streamBatch = 256 << 10 // bytes of records that a loop hands over at a time
	streamRetry = "1000"    // ms after which a client connects again
	// streamReads is how many streams for each processor read and make events at a time. A record wakes all streams of its topic:
	// the others wait for their turn, so that they neither hold what is half made nor keep those who produce from running.
	streamReads = 4
	// streamWait is how long a broker that is asked for more waits for it. It is below what calls between brokers may take.
	streamWait = 25 * time.Second
	// streamLook is how often a stream looks who leads, which brokers are up, and whether its topic still is.
	streamLook = 500 * time.Millisecond
	// streamPause is how long a loop leaves a broker alone that cannot serve it now.
	streamPause = 200 * time.Millisecond
	// streamStart is how long a stream may take to find out where it begins, while leaders change.
	streamStart = 3 * time.Second

	minHeartbeat = time.Second
	maxHeartbeat = 10 * time.Minute
)

// stream is one that is open. Its handler is the only one to write.
type stream struct {
	s         *Service
	out       *responseWriter
	conn      *httpd.Conn // nil outside requests of a server
	topic     topology.Topic
	heartbeat time.Duration
	batches   chan batchOfStream
	end       chan string // why a loop ends the stream; holds one
	place     streamPlacer
	free      func() // gives its place among max-streams back
	resumed   bool   // the client has an id already that holds until the first event
	frame     []byte
}

// batchOfStream is what a loop hands over. body holds until done gets an element, which tells whether it is written.
type batchOfStream struct {
	body []byte
	done chan<- bool
}

// streamPlacer knows where a stream stands. Calls may overlap.
type streamPlacer interface {
	// take advances past a record and reports whether to send it.
	take(it streamItem) bool
	// moved notes that nothing below next is to come.
	moved(p topology.Partition, next topology.Offset)
	// appendID appends the id of an event that is shown now.
	appendID(b []byte) []byte
}

// How streams end, as metrics tell it.
const (
	endClient     = "client"     // the client went
	endSlow       = "slow"       // it did not read
	endDraining   = "draining"   // this broker stops
	endSuperseded = "superseded" // another request of the same consumer came
	endTopic      = "topic"      // the topic is gone
	endError      = "error"
)

// handleStream serves a stream to a client, or a part of one to another broker.
func (s *Service) handleStream(w http.ResponseWriter, r *http.Request) {
	var err error
	if fromPeer(r.Context()) {
		err = s.servePart(w, r)
	} else {
		err = s.serveStream(w, r)
	}
	switch {
	case err == nil:
	case isEventSource(r) && isTransient(err):
		writeUnavailable(w, r, err)
	default:
		rejectReader(w, err)
	}
}

func (s *Service) serveStream(w http.ResponseWriter, r *http.Request) error {
	if r.Method == http.MethodHead {
		w.Header().Set("Allow", "GET, OPTIONS")
		httpd.Refuse(w, http.StatusMethodNotAllowed, "HEAD is not allowed: a stream has no end. Allowed is GET")
		return nil
	}
	if !acceptsEvents(r.Header.Values("Accept")) {
		httpd.Refuse(w, http.StatusNotAcceptable, "a stream comes as "+streamType+" only")
		return nil
	}
	t, err := s.findTopic(r.Context(), r.PathValue("topic"))
	if err != nil {
		return err
	}
	values, err := parseQuery(r)
	if err != nil {
		return err
	}
	if err := identifyTopic(w.Header(), values, &t); err != nil {
		return err
	}
	q, err := parseStream(values, r.Header.Get("Last-Event-ID"), &t, &s.cfg)
	if err != nil {
		return err
	}
	if n := s.streams.Add(1); n > int64(s.cfg.Streams.Most) {
		s.streams.Add(-1)
		return fmt.Errorf("%w (max-streams %d)", errStreams, s.cfg.Streams.Most)
	}
	free := sync.OnceFunc(func() { s.streams.Add(-1) })
	defer free()
	st := &stream{
		free: free, s: s, out: s.newResponseWriter(w), conn: httpd.ConnOf(r.Context()), topic: t, heartbeat: q.heartbeat,
		batches: make(chan batchOfStream), end: make(chan string, 1),
	}
	if q.group != "" {
		return s.streamGroup(st, r, &q)
	}
	return s.streamFree(st, r, &q)
}

// run writes what loops hand over, until the client goes, the broker stops or a loop ends the stream. loops is called
// once the head of the answer is written, with a context that ends with the stream, and must return soon after that.
func (st *stream) run(ctx context.Context, loops func(ctx context.Context)) (why string) {
	h := st.out.w.Header()
	h.Set("Content-Type", streamType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // proxies that gather answers let this one through
	_ = st.out.rc.SetReadDeadline(time.Time{})
	defer func() { _ = st.out.rc.SetWriteDeadline(time.Time{}) }()
	st.frame = append(st.frame[:0], "retry: "+streamRetry+"\n"...)
	if !st.resumed {
		st.frame = append(st.place.appendID(append(st.frame, "id: "...)), '\n')
	}
	st.frame = append(st.frame, '\n')
	st.out.w.WriteHeader(http.StatusOK)
	if st.flush() != nil {
		return endClient
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { loops(ctx) })
	defer running.Wait()
	defer cancel()
	beat := time.NewTimer(st.heartbeat)
	defer beat.Stop()
	for {
		select {
		case b := <-st.batches:
			err := st.write(b.body)
			b.done <- err == nil
			if err != nil {
				return whyCut(ctx, err)
			}
			beat.Reset(st.heartbeat)
		case <-beat.C:
			st.frame = append(st.frame[:0], ":\n\n"...)
			if err := st.flush(); err != nil {
				return whyCut(ctx, err)
			}
			beat.Reset(st.heartbeat)
		case why := <-st.end:
			st.comment(why)
			return why
		case <-httpd.Draining(ctx):
			st.comment("this broker stops: connect again")
			return endDraining
		case <-ctx.Done():
			return endClient
		}
	}
}

// whyCut tells a client that went from one that does not read.
func whyCut(ctx context.Context, err error) string {
	var t interface{ Timeout() bool }
	if ctx.Err() == nil && errors.As(err, &t) && t.Timeout() {
		return endSlow
	}
	return endClient
}

func (st *stream) comment(text string) {
	st.frame = append(st.frame[:0], ": "+text+"\n\n"...)
	_ = st.flush() // the last word of the stream
}

// streamFrame is how many bytes of events are buffered between writes. The buffer is outside the
// memory budget, so larger records are written without a copy.
const streamFrame = 16 << 10

// write writes the items of a batch. Each part of it has the time of an answer.
func (st *stream) write(body []byte) error {
	records := 0
	st.frame = st.frame[:0]
	for len(body) > 0 {
		it, rest, err := nextItem(body)
		if err != nil {
			return err
		}
		body = rest
		switch it.kind {
		case itemRecord, itemAgain:
			if !st.place.take(it) {
				continue
			}
			records++
			st.frame = append(st.frame, "id: "...)
			st.frame = append(st.place.appendID(st.frame), "\ndata: "...)
			if len(it.data) < streamFrame {
				st.frame = append(st.frame, it.data...)
			} else if err := st.put(it.data); err != nil {
				return err
			}
			st.frame = append(st.frame, "\n\n"...)
		case itemMoved:
			st.place.moved(it.partition, it.offset)
		case itemSkipped:
			from, reason := it.skipped()
			st.place.moved(it.partition, it.offset)
			st.frame = append(st.frame, "event: skipped\nid: "...)
			st.frame = append(st.place.appendID(st.frame), "\ndata: "...)
			st.frame = fmt.Appendf(st.frame, `{"topic":%q,"partition":%d,"from":%d,"to":%d,"reason":%q}`+"\n\n", st.topic.Name, it.partition, from, it.offset, reason)
		}
		if len(st.frame) >= streamFrame {
			if err := st.put(nil); err != nil {
				return err
			}
		}
	}
	st.s.metrics.streamed(records)
	return st.flush()
}

// put writes the buffered events, followed by tail.
func (st *stream) put(tail []byte) error {
	_ = st.out.rc.SetWriteDeadline(time.Now().Add(st.s.cfg.AnswerTimeout)) // fails only without a connection
	frame := st.frame
	st.frame = st.frame[:0]
	st.s.metrics.streamedBytes(len(frame) + len(tail))
	if err := st.out.write(frame); err != nil {
		return err
	}
	return st.out.write(tail)
}

// flush sends the buffered events to the client.
func (st *stream) flush() error {
	if err := st.put(nil); err != nil {
		return err
	}
	return st.out.flush()
}

// deliver passes items to the handler, waits, and reports whether they were written.
func (st *stream) deliver(ctx context.Context, body []byte) bool {
	done := make(chan bool, 1)
	select {
	case st.batches <- batchOfStream{body, done}:
		return <-done
	case <-ctx.Done():
		return false
	}
}

// finish ends the stream for a reason.
func (st *stream) finish(why string) {
	select {
	case st.end <- why:
	default:
	}
}

// partOfStream is how a poll of a stream of another broker is served. ok is false when another stream counts by now.
func partOfStream(r *http.Request, q url.Values, ses *session, pq *pollQuery, newBody func() form) (_ func() form, ok bool) {
	if firstType(r.Header.Get("Accept")) != eventsType {
		return newBody, true
	}
	began, _ := strconv.ParseInt(q.Get(streamBegan), 10, 64)
	pq.chunks = chunksAll
	return func() form { return newStreamForm() }, ses.counts(began)
}
