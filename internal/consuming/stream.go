package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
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

	open     atomic.Int64  // streams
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
	if len(q.Partitions) > s.cfg.Streams.Partitions {
		return fmt.Errorf("%w stream: topic %q has %d partitions, and a stream has %d at most (stream-partitions): name those to read, partition=0&partition=1…",
			topology.ErrInvalid, q.Topic.Name, len(q.Partitions), s.cfg.Streams.Partitions)
	}
	if n := s.open.Add(1); n > int64(s.cfg.Streams.Max) {
		s.open.Add(-1)
		return fmt.Errorf("%w (max-streams %d)", errTooManyStreams, s.cfg.Streams.Max)
	}
	free := sync.OnceFunc(func() { s.open.Add(-1) })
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

// errTooManyStreams means that no further stream fits. HTTP 429.
var errTooManyStreams = fmt.Errorf("as many streams are open as this broker allows: %w", topology.ErrBusy)

const (
	streamBatch = 256 << 10 // bytes of records that a loop hands over at a time
	// streamWait is how long a broker that is asked for more waits for it. It is below what calls between brokers may take.
	streamWait = 25 * time.Second
	// streamCheckInterval is how often a stream looks who leads, which brokers are up, and whether its topic still is.
	streamCheckInterval = 500 * time.Millisecond
	// streamRetryDelay is how long a loop leaves a broker alone that cannot serve it now.
	streamRetryDelay = 200 * time.Millisecond
	// streamOpenTimeout is how long a stream may take to find out where it begins, while leaders change.
	streamOpenTimeout = 3 * time.Second
)

// stream is one that is open. Its handler is the only one to write.
type stream struct {
	s           *Streamer
	out         core.StreamSink
	encoding    core.Encoding
	conn        core.Conn // nil outside requests of a server
	topic       topology.Topic
	heartbeat   time.Duration
	batches     chan eventBatch
	end         chan string // why a loop ends the stream; holds one
	tracker     streamTracker
	releaseSlot func() // gives its place among max-streams back
	resumed     bool   // the client has an id already that holds until the first event
}

// eventBatch is what a loop hands over. body holds until done gets an element, which tells whether it is written.
type eventBatch struct {
	body []byte
	done chan<- bool
}

// streamTracker knows where a stream stands. Calls may overlap.
type streamTracker interface {
	// take advances past a record and reports whether to send it.
	take(it core.Event) bool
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

// run writes what loops hand over, until the client goes, the broker stops or a loop ends the stream. loops is called
// once the head of the answer is written, with a context that ends with the stream, and must return soon after that.
func (st *stream) run(ctx context.Context, loops func(ctx context.Context)) (why string) {
	if st.out.Open(st.tracker.appendID, st.s.metrics.streamedBytes, st.resumed) != nil {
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
			_ = st.out.Comment("this broker stops: connect again")
			return endDraining
		case <-ctx.Done():
			return endClient
		}
	}
}

// writeFailureReason tells a client that went from one that does not read.
func writeFailureReason(ctx context.Context, err error) string {
	var t interface{ Timeout() bool }
	if ctx.Err() == nil && errors.As(err, &t) && t.Timeout() {
		return endSlow
	}
	return endClient
}

// write writes the items of a batch. Each part of it has the time of an answer.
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

// deliver passes items to the handler, waits, and reports whether they were written.
func (st *stream) deliver(ctx context.Context, body []byte) bool {
	done := make(chan bool, 1)
	select {
	case st.batches <- eventBatch{body, done}:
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

// topicExists tells whether the topic still is.
func (st *stream) topicExists() bool {
	_, ok := st.s.cfg.Topics.ByID(st.topic.ID)
	return ok || st.topic.ID == topology.TopicsTopic.ID
}
