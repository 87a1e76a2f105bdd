package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Streamer implements core.Streams.
type Streamer struct {
	*env
	commits    *committer
	probes     *prober
	members    *membership
	registrar  *registrar
	dispatcher *dispatcher
	peers      *forwarder
	fetcher    *Fetcher

	open     *fair.Pool
	rotation atomic.Uint32 // selects the first partition of FetchEvents

	mu           sync.RWMutex
	groupStreams map[string]*groupStream // by streamKey
}

// Stream implements core.Streams.
func (s *Streamer) Stream(ctx context.Context, c core.Caller, q core.StreamRequest, sink core.StreamSink) error {
	ctx = core.WithCaller(ctx, c)
	if err := checkPartitions(&q.Topic, q.Partitions...); err != nil {
		return err
	}
	if err := s.fetcher.checkClock(q.Start.RecordTime); err != nil {
		return err
	}
	if len(q.Partitions) > s.cfg.Streams.Partitions {
		return fmt.Errorf("%w stream: topic %q has %d partitions and the limit per stream is %d (stream-partitions); select some with partition=0&partition=1",
			topology.ErrInvalid, q.Topic.Name, len(q.Partitions), s.cfg.Streams.Partitions)
	}
	if s.open.Reserve(c.Principal, 1) != nil {
		return fmt.Errorf("%w (max-streams %d)", errTooManyStreams, s.cfg.Streams.Max)
	}
	free := sync.OnceFunc(func() { s.open.Release(c.Principal, 1) })
	defer free()
	st := &stream{
		releaseSlot: free, s: s, out: sink, encoding: q.Encoding, conn: c.Conn, topic: q.Topic,
		heartbeat: cmp.Or(q.Heartbeat, s.cfg.Streams.Heartbeat), batches: make(chan eventBatch), end: make(chan string, 1),
	}
	if q.Group != "" {
		return s.streamGroup(ctx, st, &q)
	}
	return s.streamPartitions(ctx, st, &q)
}

// errTooManyStreams means that the principal has used its share of StreamConfig.Max. It maps to HTTP 429.
var errTooManyStreams = fmt.Errorf("too many open streams: %w", topology.ErrBusy)

const (
	streamBatch = 256 << 10 // record bytes per eventBatch
	// streamWait is the long-poll wait of a fetch loop. It is below the timeout for peer calls.
	streamWait = 25 * time.Second
	// streamCheckInterval is how often a stream rechecks leaders, live peers and its topic.
	streamCheckInterval = 500 * time.Millisecond
	// streamRetryDelay is the pause before retrying an unavailable broker.
	streamRetryDelay = 200 * time.Millisecond
	// streamOpenTimeout bounds the retries to resolve start offsets during a leader change.
	streamOpenTimeout = 3 * time.Second
)

// stream is an open stream. Only the goroutine in run writes to out.
type stream struct {
	s           *Streamer
	out         core.StreamSink
	encoding    core.Encoding
	conn        core.Conn // nil for in-process callers
	topic       topology.Topic
	heartbeat   time.Duration
	batches     chan eventBatch
	end         chan string // reason to end the stream; capacity 1
	tracker     streamTracker
	releaseSlot func() // stops counting it toward max-streams
	resumed     bool   // the client's last id stays valid until the first event
}

// eventBatch passes events from a fetch loop to the writer. body must stay valid until done reports
// whether it was written.
type eventBatch struct {
	body []byte
	done chan<- bool
}

// streamTracker tracks a stream's position. It is safe for concurrent use.
type streamTracker interface {
	// take advances past a record and reports whether to send it.
	take(it core.Event) bool
	// moved records that p continues at next.
	moved(p topology.Partition, next topology.Offset)
	// appendID appends the id of the current event.
	appendID(b []byte) []byte
}

// Reasons for the end of a stream, used as metric labels.
const (
	endClient     = "client"     // the client disconnected
	endSlow       = "slow"       // the client stopped reading
	endDraining   = "draining"   // this broker is shutting down
	endSuperseded = "superseded" // by a newer request of the same consumer
	endTopic      = "topic"      // the topic was deleted
	endError      = "error"
)

// run writes event batches until the client disconnects, the broker drains or a fetch loop ends the
// stream. It starts loops after the response header is written; loops must return promptly when its
// context ends.
func (st *stream) run(ctx context.Context, loops func(ctx context.Context)) (why string) {
	if st.out.Open(st.tracker.appendID, st.s.metrics.streamedBytes, st.resumed) != nil {
		return endClient
	}
	defer func(request context.Context) {
		if lostAccess(request) { // not a client failure, and no reconnect is expected
			_ = st.out.Comment(context.Cause(request).Error())
			why = endError
		}
	}(ctx)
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
				return writeFailureReason(ctx, err)
			}
			beat.Reset(st.heartbeat)
		case <-beat.C:
			if err := st.out.Comment(""); err != nil {
				return writeFailureReason(ctx, err)
			}
			beat.Reset(st.heartbeat)
		case why := <-st.end:
			_ = st.out.Comment(why)
			return why
		case <-core.CallerFrom(ctx).Draining:
			_ = st.out.Comment("broker is shutting down; reconnect")
			return endDraining
		case <-ctx.Done():
			return endClient
		}
	}
}

// writeFailureReason distinguishes a slow client from a disconnected one.
func writeFailureReason(ctx context.Context, err error) string {
	var t interface{ Timeout() bool }
	if ctx.Err() == nil && errors.As(err, &t) && t.Timeout() {
		return endSlow
	}
	return endClient
}

// write sends the events in body to the sink and flushes it.
func (st *stream) write(body []byte) error {
	records := 0
	for len(body) > 0 {
		it, rest, err := core.NextEvent(body)
		if err != nil {
			return err
		}
		body = rest
		switch it.Kind {
		case core.EventRecord, core.EventRetry:
			if !st.tracker.take(it) {
				continue
			}
			records++
			err = st.out.Record(it.Data)
		case core.EventAdvance:
			st.tracker.moved(it.Partition, it.Offset)
		case core.EventSkipped:
			from, reason := it.Skipped()
			st.tracker.moved(it.Partition, it.Offset)
			err = st.out.Skipped(core.LostRange{Topic: st.topic.Name, Partition: it.Partition, From: from, To: it.Offset}, reason)
		}
		if err != nil {
			return err
		}
	}
	st.s.metrics.streamed(records)
	return st.out.Flush()
}

// deliver passes events to the writer, waits, and reports whether they were written.
func (st *stream) deliver(ctx context.Context, body []byte) bool {
	done := make(chan bool, 1)
	select {
	case st.batches <- eventBatch{body, done}:
		return <-done
	case <-ctx.Done():
		return false
	}
}

// finish ends the stream. The first reason wins.
func (st *stream) finish(why string) {
	select {
	case st.end <- why:
	default:
	}
}

func (st *stream) topicExists() bool {
	_, ok := st.s.cfg.Topics.ByID(st.topic.ID)
	return ok || st.topic.ID == topology.TopicsTopic.ID
}
