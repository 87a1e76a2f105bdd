package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// StreamConfig configures streams. A zero field selects its default.
//
// A stream that reads by itself has one fetch loop per source broker, which waits until its batch of
// events is written before fetching more. A slow client therefore holds one batch per broker, and an
// idle stream holds no buffer.
type StreamConfig struct {
	Max        int           // concurrent streams; default 1,000
	Partitions int           // limit per stream without a group; default 4,096, whose event id always fits into a request
	Heartbeat  time.Duration // interval on an idle stream; default 15s
}

// maxHeartbeat keeps an idle stream within the two minutes after which proxies close it. Go's HTTP/2
// server also resets a stream then, at its write deadline, even if no write is pending.
const maxHeartbeat = time.Minute

// Stream is an open stream.
type Stream struct {
	Topic       topology.Topic
	Encoding    core.Encoding
	ReleaseSlot func() // stops counting the stream toward StreamConfig.Max; idempotent

	s         *Service
	out       core.StreamSink
	maySend   func([]byte) bool // may be nil
	heartbeat time.Duration
	batches   chan eventBatch
	end       chan string // reason to end the stream; capacity 1

	// writing guards out. The goroutine in serve holds it from its start, except while it waits in step.
	writing wait.Mutex

	// Set by serve.
	tracker  Tracker
	draining <-chan struct{}
	beat     *time.Timer

	lastRecord time.Time // when one was last written; cheaper than to move beat each time
}

// OpenStream validates q and admits a stream. The caller must call its ReleaseSlot.
func (s *Service) OpenStream(c core.Caller, q *core.StreamRequest, sink core.StreamSink) (*Stream, error) {
	if len(q.Partitions) > s.cfg.Streams.Partitions {
		return nil, fmt.Errorf("%w stream: topic %q has %d partitions and the limit per stream is %d (stream-partitions); without a feed token, select some with partition=0&partition=1",
			topology.ErrInvalid, q.Topic.Name, len(q.Partitions), s.cfg.Streams.Partitions)
	}
	holder := c.Holder()
	if s.streams.Reserve(holder, 1) != nil {
		return nil, fmt.Errorf("%w (max-streams %d)", errTooManyStreams, s.cfg.Streams.Max)
	}
	return &Stream{
		Topic: q.Topic, Encoding: q.Encoding, ReleaseSlot: sync.OnceFunc(func() { s.streams.Release(holder, 1) }),
		s: s, out: sink, maySend: q.MaySend,
		heartbeat: min(cmp.Or(q.Heartbeat, s.cfg.Streams.Heartbeat), maxHeartbeat), batches: make(chan eventBatch), end: make(chan string, 1),
	}, nil
}

// errTooManyStreams means that the principal has used its share of StreamConfig.Max. It maps to HTTP 429.
var errTooManyStreams = fmt.Errorf("too many open streams: %w", topology.ErrBusy)

const (
	// StreamBatch limits the record bytes that a fetch loop delivers at once.
	StreamBatch = 256 << 10
	// StreamWait is the long-poll wait of a fetch loop. It is below the timeout for peer calls.
	StreamWait = 25 * time.Second
	// StreamCheckInterval is how often a stream rechecks leaders, live peers and its topic.
	StreamCheckInterval = 500 * time.Millisecond
	// StreamRetryDelay is the pause before retrying an unavailable broker.
	StreamRetryDelay = 200 * time.Millisecond
	// streamOpenTimeout bounds the retries to resolve start offsets during a leader change.
	streamOpenTimeout = 3 * time.Second
)

// eventBatch passes events from a fetch loop to the writer. body must stay valid until done reports
// whether it was written.
type eventBatch struct {
	body []byte
	done chan<- bool
}

// Tracker tracks a stream's position. It is safe for concurrent use.
type Tracker interface {
	// Take advances past a record and reports whether to send it.
	Take(it core.Event) bool
	// Moved applies an EventAdvance or an EventSkipped.
	Moved(it core.Event)
	// AppendID appends the id of the current event.
	AppendID(b []byte) []byte
}

// Reasons for the end of a stream, used as metric labels.
const (
	EndClient     = "client"     // the client disconnected
	EndSlow       = "slow"       // the client stopped reading
	EndDraining   = "draining"   // this broker is shutting down
	EndSuperseded = "superseded" // by a newer request of the same consumer
	EndTopic      = "topic"      // the topic was deleted
	EndError      = "error"
)

// Run writes event batches until the client disconnects, the broker drains or a fetch loop ends the
// stream, and returns the reason. It starts loops after the response header is written; loops must
// return promptly when its context ends. If resumed is set, the client's last event id stays valid
// until the first event.
func (st *Stream) Run(ctx context.Context, tracker Tracker, resumed bool, loops func(ctx context.Context)) (why string) {
	return st.serve(ctx, tracker, resumed, func() (why string) {
		stop := start(ctx, loops)
		defer stop()
		for why == "" {
			why = st.step(ctx, nil)
		}
		return why
	})
}

// start runs fn in a goroutine. stop ends fn's context, and waits for it to return.
func start(ctx context.Context, fn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { fn(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// serve writes the response header and calls body, which returns why the stream ended.
func (st *Stream) serve(ctx context.Context, tracker Tracker, resumed bool, body func() string) (why string) {
	st.writing.Lock() // for good, since out is invalid once the stream has ended
	if st.out.Open(tracker.AppendID, func(n int) { st.s.metrics.eventBytes.Add(float64(n)) }, resumed) != nil {
		return EndClient
	}
	st.tracker = tracker
	st.draining = core.CallerFrom(ctx).Draining
	st.beat = time.NewTimer(st.heartbeat)
	defer st.beat.Stop()
	why = body()
	if lostAccess(ctx) { // not a client failure, and no reconnect is expected
		_ = st.out.Comment(context.Cause(ctx).Error())
		return EndError
	}
	return why
}

// step waits until it has written one batch or heartbeat, or wake is signaled. It returns why the
// stream has ended, or "" if it continues.
func (st *Stream) step(ctx context.Context, wake <-chan struct{}) (why string) {
	var batch eventBatch
	var isHeartbeat bool
	var farewell string
	st.writing.Unlock()
	select {
	case <-wake:
	case batch = <-st.batches:
	case <-st.beat.C:
		isHeartbeat = true
	case why = <-st.end:
		farewell = why
	case <-st.draining:
		why = EndDraining
		farewell = "broker is shutting down; reconnect"
	case <-ctx.Done():
		why = EndClient
	}
	st.writing.Lock()

	var err error
	switch {
	case batch.done != nil:
		err = st.write(batch.body)
		if err == nil {
			err = st.out.Flush()
		}
		batch.done <- err == nil
	case isHeartbeat:
		err = st.beatIfQuiet()
	case farewell != "":
		_ = st.out.Comment(farewell)
	}
	if err != nil {
		return writeFailureReason(ctx, err)
	}
	return why
}

// beatIfQuiet sends a heartbeat, unless a record was written within its interval.
func (st *Stream) beatIfQuiet() error {
	if quiet := time.Since(st.lastRecord); quiet < st.heartbeat {
		st.beat.Reset(st.heartbeat - quiet)
		return nil
	}
	defer st.beat.Reset(st.heartbeat)
	return st.out.Comment("")
}

// writeFailureReason distinguishes a slow client from a disconnected one.
func writeFailureReason(ctx context.Context, err error) string {
	var t interface{ Timeout() bool }
	if ctx.Err() == nil && errors.As(err, &t) && t.Timeout() {
		return EndSlow
	}
	return EndClient
}

// write passes the events in body to the sink. The caller flushes it.
func (st *Stream) write(body []byte) error {
	records := 0
	for len(body) > 0 {
		it, rest, err := core.NextEvent(body)
		if err != nil {
			return err
		}
		body = rest
		switch it.Kind {
		case core.EventRecord, core.EventRetry:
			if !st.tracker.Take(it) {
				continue
			}
			if st.maySend != nil && !st.maySend(it.Data) {
				continue
			}
			records++
			err = st.out.Record(it.Data)
		case core.EventAdvance:
			st.tracker.Moved(it)
		case core.EventSkipped:
			from, reason := it.Skipped()
			st.tracker.Moved(it)
			err = st.out.Skipped(core.LostRange{Topic: st.Topic.Name, Partition: it.Partition, From: from, To: it.Offset}, reason)
		}
		if err != nil {
			return err
		}
	}
	if records > 0 { // a filter may pass nothing for a long time
		st.s.metrics.events.Add(float64(records))
		st.lastRecord = time.Now()
	}
	return nil
}

// Deliver passes events to the writer, waits, and reports whether they were written.
func (st *Stream) Deliver(ctx context.Context, body []byte) bool {
	done := make(chan bool, 1)
	select {
	case st.batches <- eventBatch{body, done}:
		return <-done
	case <-ctx.Done():
		return false
	}
}

// Finish ends the stream. The first reason wins.
func (st *Stream) Finish(why string) {
	select {
	case st.end <- why:
	default:
	}
}

// Finished receives the reason that was passed to Finish, unless Run has returned it.
func (st *Stream) Finished() <-chan string { return st.end }

// CountEnd counts the end of the stream in the metrics.
func (st *Stream) CountEnd(why string) { st.s.metrics.streamsEnded.WithLabelValues(why).Inc() }

// TopicExists reports whether the stream's topic has been neither deleted nor retired (T10).
func (st *Stream) TopicExists() bool { return st.s.topicExists(&st.Topic) }

func (s *Service) topicExists(t *topology.Topic) bool {
	current, ok := s.cluster.Topics.ByID(t.ID)
	hasName := ok && current.Name == t.Name
	return hasName || t.ID == topology.TopicsTopic.ID
}

// lostAccess reports whether ctx ended because the caller's credentials or permissions are no longer
// valid, or cannot be verified.
func lostAccess(ctx context.Context) bool {
	err := context.Cause(ctx)
	return errors.Is(err, topology.ErrForbidden) || errors.Is(err, topology.ErrUnauthenticated) || errors.Is(err, topology.ErrUnavailable)
}
