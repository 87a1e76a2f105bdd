package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Compression selects the codec for record batches.
type Compression int

const (
	Zstd Compression = iota // zstd's fastest level; skipped for batches that shrink by less than 10%
	None                    // no compression
)

// A ProducerConfig configures a [Producer]. The zero value of each field selects its default.
type ProducerConfig struct {
	// Linger is how long a record waits to be batched. With the default, 0, an idle producer sends it
	// immediately. A few milliseconds reduce client and broker overhead when many records arrive one
	// at a time.
	//
	// Partitions of a topic that have the same leader share requests: when the linger of one ends,
	// the others are sent with it. Batches also grow with load. A record waits for its partition's
	// request in flight, and up to 100 ms while that leader has two requests for the topic in flight
	// (one if Linger is set). A full request, Flush or Close ends the latter wait.
	Linger time.Duration
	// BatchBytes is the target batch size before compression. A larger record gets its own batch.
	// The default is 64 KiB and the maximum 16 MiB.
	BatchBytes int
	// MaxRequestBytes limits the uncompressed size of a request, although a request has at least
	// one batch. It must be between BatchBytes and 64 MiB. The default is 1 MiB, or BatchBytes if
	// that is larger.
	MaxRequestBytes int
	// MaxBuffered limits the bytes of unacknowledged records. At the limit, sends block and proceed
	// in arrival order. A larger record is accepted when the buffer is empty. The default is 32
	// MiB.
	MaxBuffered int
	// MaxRequests limits the requests in flight. Each partition has at most one. The default is 64.
	MaxRequests int

	// Compression selects the codec. The default is Zstd.
	Compression Compression

	// Timeout is how long the producer retries a record before reporting an error. It must be
	// greater than Linger. The default is 2 minutes and the maximum 12 hours.
	Timeout time.Duration

	// Partitioner returns a partition in [0, partitions). The default hashes the key with the
	// topic's partitioner, as brokers and other clients do. It spreads records without a key, or
	// with an empty one, over the least busy partitions, a batch at a time. Partitioner blocks
	// other sends, so it must be fast and must not call the producer.
	Partitioner func(r *Record, partitions int) int32
	// Manual sends each record to Record.Partition. It cannot be combined with Partitioner.
	Manual bool
}

func (cfg *ProducerConfig) validate() error {
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"Linger", int64(cfg.Linger)}, {"BatchBytes", int64(cfg.BatchBytes)}, {"MaxRequestBytes", int64(cfg.MaxRequestBytes)},
		{"MaxBuffered", int64(cfg.MaxBuffered)}, {"MaxRequests", int64(cfg.MaxRequests)}, {"Timeout", int64(cfg.Timeout)},
	} {
		if f.value < 0 {
			return invalid("%s: must not be negative; 0 selects the default", f.name)
		}
	}
	cfg.BatchBytes = cmp.Or(cfg.BatchBytes, 64<<10)
	cfg.MaxRequestBytes = cmp.Or(cfg.MaxRequestBytes, max(1<<20, cfg.BatchBytes))
	cfg.MaxBuffered = cmp.Or(cfg.MaxBuffered, 32<<20)
	cfg.MaxRequests = cmp.Or(cfg.MaxRequests, 64)
	cfg.Timeout = cmp.Or(cfg.Timeout, 2*time.Minute)
	switch {
	case cfg.BatchBytes > maxBatch/4:
		return invalid("BatchBytes: %d; must be at most %d", cfg.BatchBytes, maxBatch/4)
	case cfg.Compression != Zstd && cfg.Compression != None:
		return invalid("Compression: %d; must be Zstd or None", cfg.Compression)
	case cfg.Manual && cfg.Partitioner != nil:
		return invalid("Manual and Partitioner: set only one of them")
	case cfg.Timeout > 12*time.Hour:
		return invalid("Timeout: %s; must be at most 12h", cfg.Timeout)
	case cfg.Linger >= cfg.Timeout:
		return invalid("Linger: %s; must be less than Timeout (%s)", cfg.Linger, cfg.Timeout)
	case cfg.MaxRequestBytes < cfg.BatchBytes || cfg.MaxRequestBytes > maxBatch:
		return invalid("MaxRequestBytes: %d; must be between BatchBytes (%d) and %d", cfg.MaxRequestBytes, cfg.BatchBytes, maxBatch)
	}
	return nil
}

// A Producer writes records to any number of topics. Create one with [Client.Producer], and release
// it with [Producer.Close]. A Producer is safe for concurrent use by multiple goroutines.
//
// It preserves send order within each partition, and therefore for each key. Its retries are
// idempotent: brokers deduplicate batches by producer ID and sequence number. A record that the
// application sends again is stored again. A missing topic is created, if the brokers allow it.
//
// When partitions are added, keys move to other partitions. They keep their order, unless the topic's
// setting keepKeyOrder is false, or the producer has Partitioner or Manual.
type Producer struct {
	c      *Client
	cfg    ProducerConfig
	slots  chan struct{}
	ctx    context.Context // canceled by Close or with the client; pending sends then fail
	cancel context.CancelFunc
	done   chan struct{} // closed when Close returns
	wg     sync.WaitGroup

	mu           sync.Mutex
	closed       bool // guarded by mu, like the fields below
	topics       map[string]*producerTopic
	swept        time.Time // when forgetUnusedTopics last ran
	buffer       bufferLimit
	changed      chan struct{} // closed when records complete; nil if nobody waits
	flushes      int           // running flushes, which suspend Linger
	repartitions int           // counts reassignments of queued records to partitions
}

// Producer returns a new producer. It does not connect. An error matches [ErrInvalid] or
// [ErrClosed].
func (c *Client) Producer(cfg ProducerConfig) (*Producer, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	p := &Producer{
		c: c, cfg: cfg,
		slots:  make(chan struct{}, cfg.MaxRequests),
		done:   make(chan struct{}),
		topics: map[string]*producerTopic{},
		buffer: bufferLimit{limit: cfg.MaxBuffered},
	}
	p.ctx, p.cancel = context.WithCancel(c.tasks.ctx)
	// This task makes Client.Close wait for the producer's callbacks.
	if !c.tasks.start(func(ctx context.Context) {
		select {
		case <-ctx.Done():
			p.abort()
		case <-p.done:
		}
	}) {
		p.cancel()
		return nil, fmt.Errorf("client: Producer: %w", ErrClosed)
	}
	return p, nil
}

// newProducerID returns a random ID from 1 to 2^61-1, the range that brokers reserve for clients.
func newProducerID() int64 { return 1 + rand.Int64N(1<<61-1) }

// SendAsync queues r for sending. It blocks while [ProducerConfig.MaxBuffered] bytes are
// unacknowledged; ctx applies only to that wait. The caller may reuse r and its slices once
// SendAsync returns.
//
// If SendAsync returns nil, it calls done (which may be nil) exactly once, with a receipt or a
// final error that matches [ErrNotWritten] or [ErrOutcomeUnknown]. Callbacks for a partition run in
// send order and must not block, because they stall that partition. Those for different partitions
// may run concurrently. To send from a callback, start a goroutine, since SendAsync may block.
//
// If SendAsync returns an error, done is not called. The error matches [ErrNotWritten] and one of
// [ErrInvalid], [ErrTooLarge], [ErrClosed] or the context's error. Until the topic's metadata is
// known, an oversized record or an invalid partition is reported to done instead.
func (p *Producer) SendAsync(ctx context.Context, r Record, done func(Receipt, error)) error {
	if err := p.enqueue(ctx, &r, done); err != nil {
		return &notSentError{err}
	}
	return nil
}

// enqueue implements SendAsync.
func (p *Producer) enqueue(ctx context.Context, r *Record, done func(Receipt, error)) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("client: send: %w", err)
	}
	if err := p.check(r); err != nil {
		return err
	}
	cost := r.size() + recordCost
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed && !p.buffer.tryAcquire(cost) {
		if err := p.awaitBuffer(ctx, cost); err != nil { // unlocks p.mu meanwhile
			return err
		}
	}
	if p.closed || p.ctx.Err() != nil { // closing the client fails pending sends, which frees buffer space
		return fmt.Errorf("client: send: %w", ErrClosed)
	}
	return p.accept(r, done, cost)
}

// accept adds a record to its partition's batch, or parks it until the topic's metadata is known.
// On an error it releases the record's buffer space. p.mu must be held.
func (p *Producer) accept(r *Record, done func(Receipt, error), cost int) error {
	t, err := p.topic(r.Topic)
	if err == nil {
		if t.info == nil {
			t.park(r, done, cost)
			return nil
		}
		err = t.enqueue(r, done, cost)
	}
	if err != nil {
		p.buffer.release(cost)
	}
	return err
}

// Send writes records and waits for the results. It returns one receipt per record, in the same
// order. The records are not written atomically; see [Client.Transact] for that. A zero [Receipt]
// marks a record that is not known to be written; err then joins the failures, and may match both
// [ErrNotWritten] and [ErrOutcomeUnknown].
//
// If ctx is done first, pending sends continue and their outcome is unknown. Calling Send from a
// callback for the same topic fails with [ErrInvalid].
func (p *Producer) Send(ctx context.Context, records ...Record) (receipts []Receipt, err error) {
	if t := p.callbackTopic(); t != nil && slices.ContainsFunc(records, func(r Record) bool { return r.Topic == t.name }) {
		return make([]Receipt, len(records)), &notSentError{errInCallback("Send")}
	}
	s := &syncSend{receipts: make([]Receipt, len(records)), pending: 1, done: make(chan struct{})}
	for i := range records {
		s.add()
		if err := p.SendAsync(ctx, records[i], func(r Receipt, err error) { s.complete(i, r, err) }); err != nil {
			s.complete(i, Receipt{}, err)
			if ctx.Err() != nil || errors.Is(err, ErrClosed) {
				break
			}
		}
	}
	s.complete(-1, Receipt{}, nil)
	select {
	case <-s.done:
	case <-ctx.Done():
	}
	select {
	case <-s.done: // prefer the results if both are ready
		return s.result(nil)
	default:
		return s.result(&sendError{outcome: ErrOutcomeUnknown, err: p.withLastFailure(ctx.Err(), records)})
	}
}

// callbackTopic returns the topic of p whose callback this goroutine is running, or nil.
func (p *Producer) callbackTopic() *producerTopic {
	if t, _ := p.c.callbacks.owner().(*producerTopic); t != nil && t.p == p {
		return t
	}
	return nil
}

// withLastFailure adds to a context error the last failed attempt for one of the records' topics.
func (p *Producer) withLastFailure(err error, records []Record) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range records {
		if t := p.topics[records[i].Topic]; t != nil && t.lastErr != nil {
			return fmt.Errorf("%w; last failed attempt: %v", err, t.lastErr)
		}
	}
	return err
}

// syncSend collects the results of one Send.
type syncSend struct {
	done chan struct{}

	mu       sync.Mutex
	receipts []Receipt
	errs     []error // without duplicates
	pending  int     // outstanding results, plus one while records are being queued
}

func (s *syncSend) add() {
	s.mu.Lock()
	s.pending++
	s.mu.Unlock()
}

func (s *syncSend) complete(i int, r Receipt, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil && i >= 0:
		s.receipts[i] = r
	case err != nil && !slices.ContainsFunc(s.errs, func(e error) bool { return e.Error() == err.Error() }):
		s.errs = append(s.errs, err)
	}
	if s.pending--; s.pending == 0 {
		close(s.done)
	}
}

// result returns a copy of the results so far, which later completions do not modify.
func (s *syncSend) result(err error) ([]Receipt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.errs = append(s.errs, err)
	}
	if len(s.errs) == 1 {
		return slices.Clone(s.receipts), s.errs[0]
	}
	return slices.Clone(s.receipts), errors.Join(s.errs...)
}

// Flush sends lingering batches and waits until all earlier sends and their callbacks have
// completed. It returns the context's error if ctx is done first; send errors go only to the
// callbacks. Calling Flush from a callback fails with [ErrInvalid].
func (p *Producer) Flush(ctx context.Context) error {
	if p.callbackTopic() != nil {
		return errInCallback("Flush")
	}
	return p.flush(ctx)
}

// flush implements Flush, without the check for callbacks.
func (p *Producer) flush(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushes++
	defer func() { p.flushes-- }()
	// Parked records are in no queue yet, so first wait until they have been assigned or have
	// failed.
	parked := map[*producerTopic]int{}
	for _, t := range p.topics {
		if len(t.parked) > 0 {
			parked[t] = t.unparked
		}
	}
	err := p.await(ctx, func() bool {
		for t, n := range parked {
			if t.unparked == n {
				return false
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	for moves := -1; moves != p.repartitions; { // repartitioned records are in other queues
		moves = p.repartitions
		if err := p.awaitQueues(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitQueues waits until the records now queued have completed or been repartitioned. p.mu must be
// held, and is released while waiting.
func (p *Producer) awaitQueues(ctx context.Context) error {
	marks := map[*partitionQueue]int64{}
	for _, t := range p.topics {
		for _, q := range t.queues {
			if q != nil && q.completed < q.accepted {
				marks[q] = q.accepted
				q.wakeSender()
			}
		}
	}
	return p.await(ctx, func() bool {
		for q, n := range marks {
			if q.completed < n {
				return false
			}
			delete(marks, q)
		}
		return true
	})
}

// await waits until done reports true, and calls it again after each broadcast. p.mu must be held,
// and is released while waiting.
func (p *Producer) await(ctx context.Context, done func() bool) error {
	for !done() {
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		changed := p.changed
		p.mu.Unlock()
		select {
		case <-changed:
			p.mu.Lock()
		case <-ctx.Done():
			p.mu.Lock()
			return ctx.Err()
		}
	}
	return nil
}

// broadcast wakes all callers of await. p.mu must be held.
func (p *Producer) broadcast() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// Close stops accepting records and waits for pending sends, whose errors go only to their
// callbacks. If ctx is done first, the remaining sends fail with [ErrClosed] and Close returns the
// context's error. All callbacks have finished when Close returns.
//
// Close may be called more than once. From a callback, it fails with [ErrInvalid] and closes
// nothing.
func (p *Producer) Close(ctx context.Context) error {
	if p.callbackTopic() != nil {
		return errInCallback("Producer.Close")
	}
	p.mu.Lock()
	first := !p.closed
	p.stopAccepting()
	p.mu.Unlock()
	err := p.flush(ctx)
	p.abort()
	if first {
		close(p.done)
	}
	return err
}

// stopAccepting rejects new records and those that wait for buffer space. p.mu must be held.
func (p *Producer) stopAccepting() {
	p.closed = true
	p.buffer.close()
}

// abort fails all pending sends with ErrClosed and waits for their callbacks.
func (p *Producer) abort() {
	p.mu.Lock()
	p.stopAccepting()
	p.mu.Unlock()
	p.cancel()
	p.wg.Wait()
}
