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
	Zstd Compression = iota // fastest level; skipped for batches that shrink by less than 10%
	None
)

// ProducerConfig configures a [Producer]. Zero values select the defaults.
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
	// The default is 64 KiB.
	BatchBytes int
	// MaxRequestBytes limits the uncompressed size of a request. The default is 1 MiB.
	MaxRequestBytes int
	// MaxBuffered limits the bytes of unacknowledged records. Sends block at the limit. The default
	// is 32 MiB.
	MaxBuffered int
	// MaxRequests limits the requests in flight. Each partition has at most one. The default is 64.
	MaxRequests int
	Compression Compression
	// Timeout is how long the producer retries a record before reporting an error. The default is 2
	// minutes.
	Timeout time.Duration

	// Partitioner returns a partition in [0, partitions). The default hashes the key as brokers and
	// other clients do, and spreads keyless records over the least busy partitions, a batch at a
	// time. Partitioner blocks other sends, so it must be fast and must not call the producer.
	Partitioner func(r *Record, partitions int) int32
	// Manual sends each record to Record.Partition. It cannot be combined with Partitioner.
	Manual bool
}

func (cfg *ProducerConfig) fill() error {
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

// Producer writes records. It preserves send order within each partition, and therefore for each
// key. Its retries are idempotent: brokers deduplicate batches by producer ID and sequence number.
// All methods are safe for concurrent use.
type Producer struct {
	c     *Client
	cfg   ProducerConfig
	id    int64 // by which brokers know the producer
	slots chan struct{}
	life  context.Context // ends with Close or the client; lanes fail what they have then
	end   context.CancelFunc
	gone  chan struct{} // closed when Close is done
	wg    sync.WaitGroup

	mu      sync.Mutex
	closed  bool                      // under mu: no record is taken any more
	topics  map[string]*producerTopic // under mu
	room    room                      // under mu
	changed chan struct{}             // under mu: closed when something was answered; nil: nobody waits
	flushes int                       // under mu: nothing lingers while it is not 0
	moves   int                       // under mu: how often records were taken from their partitions to be placed anew
}

// Producer returns a new producer without connecting. Errors wrap [ErrInvalid] or [ErrClosed].
func (c *Client) Producer(cfg ProducerConfig) (*Producer, error) {
	if err := cfg.fill(); err != nil {
		return nil, err
	}
	p := &Producer{
		c: c, cfg: cfg, id: newProducerID(),
		slots:  make(chan struct{}, cfg.MaxRequests),
		gone:   make(chan struct{}),
		topics: map[string]*producerTopic{},
		room:   room{most: cfg.MaxBuffered},
	}
	p.life, p.end = context.WithCancel(c.tasks.life)
	// The client's Close waits for what the producer still has to say.
	if !c.tasks.start(func(ctx context.Context) {
		select {
		case <-ctx.Done():
			p.abort()
		case <-p.gone:
		}
	}) {
		p.end()
		return nil, fmt.Errorf("client: Producer: %w", ErrClosed)
	}
	return p, nil
}

// newProducerID is an id that no other producer has: 1 to 2^61-1, which brokers leave to clients.
func newProducerID() int64 { return 1 + rand.Int64N(1<<61-1) }

// SendAsync queues r for sending. It blocks while MaxBuffered bytes are unacknowledged; ctx applies
// only to that wait. The caller may reuse r and its slices once SendAsync returns.
//
// If SendAsync returns nil, it calls done (which may be nil) exactly once, with a receipt or a
// final error. Callbacks for a partition run in send order and must not block, because they stall
// that partition. To send from a callback, start a goroutine, since SendAsync may block.
//
// If SendAsync returns an error, done is not called. The error matches [ErrNotWritten] and one of
// [ErrInvalid], [ErrTooLarge], [ErrClosed] or the context's error.
func (p *Producer) SendAsync(ctx context.Context, r Record, done func(Receipt, error)) error {
	if err := p.handOver(ctx, &r, done); err != nil {
		return &notSentError{err}
	}
	return nil
}

// handOver is SendAsync.
func (p *Producer) handOver(ctx context.Context, r *Record, done func(Receipt, error)) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("client: send: %w", err)
	}
	if err := p.check(r); err != nil {
		return err
	}
	cost := r.size() + recordCost
	p.mu.Lock()
	if !p.closed && !p.room.take(cost) {
		if err := p.awaitRoom(ctx, cost); err != nil { // unlocks p.mu meanwhile
			p.mu.Unlock()
			return err
		}
	}
	err := error(nil)
	if p.closed || p.life.Err() != nil { // or the client is, and what it gives up makes room
		err = fmt.Errorf("client: send: %w", ErrClosed)
	} else {
		err = p.accept(r, done, cost)
	}
	p.mu.Unlock()
	return err
}

// accept puts a record into the batch of its partition, or aside while that is not known. Room was taken for it, and is
// given back on an error. p.mu is held.
func (p *Producer) accept(r *Record, done func(Receipt, error), cost int) error {
	t, err := p.topic(r.Topic)
	if err == nil {
		if t.info == nil {
			t.park(r, done, cost)
			return nil
		}
		err = t.place(r, done, cost)
	}
	if err != nil {
		p.room.give(cost)
	}
	return err
}

// Send writes records and waits for the results. It returns one receipt per record. A zero
// [Receipt] marks a record that is not known to be written; err then joins the failures, and may
// match both [ErrNotWritten] and [ErrOutcomeUnknown].
//
// If ctx is done first, pending sends continue and their outcome is unknown. Calling Send from a
// callback for the same topic returns [ErrInvalid].
func (p *Producer) Send(ctx context.Context, records ...Record) (receipts []Receipt, err error) {
	if t := p.isCalling(); t != nil && slices.ContainsFunc(records, func(r Record) bool { return r.Topic == t.name }) {
		return make([]Receipt, len(records)), &notSentError{errWithin("Send")}
	}
	s := &sending{receipts: make([]Receipt, len(records)), left: 1, done: make(chan struct{})}
	for i := range records {
		s.add()
		if err := p.SendAsync(ctx, records[i], func(r Receipt, err error) { s.answer(i, r, err) }); err != nil {
			s.answer(i, Receipt{}, err)
			if ctx.Err() != nil || errors.Is(err, ErrClosed) {
				break
			}
		}
	}
	s.answer(-1, Receipt{}, nil)
	select {
	case <-s.done:
		return s.result(nil)
	case <-ctx.Done():
	}
	select {
	case <-s.done: // both at a time
		return s.result(nil)
	default:
		return s.result(&sendError{outcome: ErrOutcomeUnknown, err: p.whyNot(ctx.Err(), records)})
	}
}

// isCalling is the topic for whose records this goroutine calls back; nil: it is none of the producer's.
func (p *Producer) isCalling() *producerTopic {
	if t, _ := p.c.callers.whom().(*producerTopic); t != nil && t.p == p {
		return t
	}
	return nil
}

// whyNot adds to err, with which the wait for records has ended, what the brokers, or the lack of them, have said last.
func (p *Producer) whyNot(err error, records []Record) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range records {
		if t := p.topics[records[i].Topic]; t != nil && t.trouble != nil {
			return fmt.Errorf("%w; last failed attempt: %v", err, t.trouble)
		}
	}
	return err
}

// sending is a Send that waits.
type sending struct {
	done chan struct{}

	mu       sync.Mutex
	receipts []Receipt
	errs     []error // each of them once
	left     int     // answers that are missing, and one while records are handed over
}

func (s *sending) add() {
	s.mu.Lock()
	s.left++
	s.mu.Unlock()
}

func (s *sending) answer(i int, r Receipt, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil && i >= 0:
		s.receipts[i] = r
	case err != nil && !slices.ContainsFunc(s.errs, func(e error) bool { return e.Error() == err.Error() }):
		s.errs = append(s.errs, err)
	}
	if s.left--; s.left == 0 {
		close(s.done)
	}
}

// result is what there is now. Answers that come later do not touch it.
func (s *sending) result(err error) ([]Receipt, error) {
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
// callbacks. Calling Flush from a callback returns [ErrInvalid].
func (p *Producer) Flush(ctx context.Context) error {
	if p.isCalling() != nil {
		return errWithin("Flush")
	}
	return p.flush(ctx)
}

// flush is Flush.
func (p *Producer) flush(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushes++
	defer func() { p.flushes-- }()
	// Records that wait for their topic are behind a mark of their own first.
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
	for moves := -1; moves != p.moves; { // what was placed anew is under other marks
		moves = p.moves
		if err := p.awaitLanes(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitLanes waits until what the lanes have now is answered, or was placed anew. p.mu is held, but not while it waits.
func (p *Producer) awaitLanes(ctx context.Context) error {
	marks := map[*lane]int64{}
	for _, t := range p.topics {
		for _, l := range t.lanes {
			if l != nil && l.answered < l.accepted {
				marks[l] = l.accepted
				l.hurry()
			}
		}
	}
	return p.await(ctx, func() bool {
		for l, n := range marks {
			if l.answered < n {
				return false
			}
			delete(marks, l)
		}
		return true
	})
}

// await waits until done says so; it looks again whenever something was answered. p.mu is held, but not while it waits.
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

// tell wakes those that await. p.mu is held.
func (p *Producer) tell() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// Close stops accepting records and waits for pending sends. If ctx is done first, the remaining
// sends fail with [ErrClosed] and Close returns the context's error. All callbacks have finished
// when Close returns. From a callback, it returns [ErrInvalid] and closes nothing.
func (p *Producer) Close(ctx context.Context) error {
	if p.isCalling() != nil {
		return errWithin("Producer.Close")
	}
	p.mu.Lock()
	first := !p.closed
	p.shut()
	p.mu.Unlock()
	err := p.flush(ctx)
	p.abort()
	if first {
		close(p.gone)
	}
	return err
}

// shut takes no more records, and turns away those that wait for room. p.mu is held.
func (p *Producer) shut() {
	p.closed = true
	p.room.shut()
}

// abort answers all that there is with ErrClosed, and waits for it.
func (p *Producer) abort() {
	p.mu.Lock()
	p.shut()
	p.mu.Unlock()
	p.end()
	p.wg.Wait()
}
