package producing

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// lane is the unit of order: it takes the records of all logs whose partition starts in one range of the ring, and
// writes them in rounds, one after the other. Rounds of different lanes do not wait for each other, so a range that
// cannot be written holds up nobody but itself.
type lane struct {
	c     *Coalescer
	after []*lane       // that must have ended before this one writes: they had a part of its range
	done  chan struct{} // closed when all that was taken is written or given up
	wake  chan struct{} // one token: there is something for the round loop to look at

	mu      sync.Mutex
	stopped bool                            // under mu: the loop is about to end or has ended
	retired bool                            // under mu: other lanes have taken over
	full    []*round                        // under mu: rounds that took no more, oldest first
	filling *round                          // under mu: takes requests
	acks    map[*core.AppendStream]*ackList // under mu: index of filling.acks
	waits   waitState                       // under mu: what the round loop waits for
	target  int                             // under mu: requests that end the linger

	// Only the round loop touches these.
	level    int // requests that were in flight when the last round was done
	lastDone time.Time
	reported map[error]time.Time // when a failure of a kind was logged last
	origin   origin
	tally    tally // of the round that is delivered
	todo     []*chunk
	groups   []way
	more     bool // a frame took only the first chunks of its group, and all of these are settled
	appends  []data.Append
	pointers []*data.Append
	pending  []*chunk // of appends, in the same order
	blocked  []topology.LogID
}

// wait says what the round loop waits for.
type waitState int

const (
	waitNothing waitState = iota // it works
	waitRequest                  // any request
	waitLinger                   // as many requests or bytes as make a round worth while
)

func newLane(c *Coalescer) *lane {
	return &lane{c: c, acks: map[*core.AppendStream]*ackList{}, done: make(chan struct{}), wake: make(chan struct{}, 1), filling: newRound(), origin: newOrigin()}
}

// put is Coalescer.put.
func (l *lane) put(w *write) error {
	l.mu.Lock()
	r, err := l.open()
	if err != nil {
		l.mu.Unlock()
		return err
	}
	b := l.batch(r, &w.place)
	wake := l.count(r, w)
	l.mu.Unlock()
	l.fill(r, b, wake, w)
	return nil
}

// open is the round that takes requests. l.mu is held.
func (l *lane) open() (*round, error) {
	if l.retired {
		return nil, errRetired
	}
	if l.stopped {
		return nil, topology.ErrShuttingDown
	}
	if r := l.filling; r.bytes >= l.c.cfg.RoundBytes {
		l.full = append(l.full, r)
		l.filling = newRound()
		clear(l.acks)
	}
	return l.filling, nil
}

// batch is the place of a log in the round that fills. l.mu is held.
func (l *lane) batch(r *round, at *place) *logBatch {
	id := batchID{at.log, at.pinned}
	b := r.logs[id]
	if b == nil {
		b = &logBatch{place: *at, payoff: l.c.payoffs.of(at.log.Topic)}
		r.logs[id] = b
		r.order = append(r.order, b)
	}
	return b
}

// count counts w into the round that fills. fill must follow; wake is for it. l.mu is held.
func (l *lane) count(r *round, w *write) (wake bool) {
	r.begin()
	r.requests += w.requests
	l.c.inFlight.Add(int64(w.requests))
	r.bytes += w.bytes
	r.held += w.held
	if w.source != nil {
		r.reserved += w.source.transfer(w.bytes)
	}
	r.writers.Add(1)
	if w.stream != nil {
		w.acks = l.acksOf(w.stream)
	}
	if w.claim != nil {
		r.claimed = append(r.claimed, w)
	}
	return l.ready(r)
}

// fill copies the records of w into b and hands over the chunks that closed by it.
func (l *lane) fill(r *round, b *logBatch, wake bool, w *write) {
	c := l.c
	var few [4]*chunk
	for _, ch := range b.append(r, w, c.cfg.ChunkBytes, few[:0]) {
		r.sealing.Add(1)
		select {
		case c.seals <- ch:
		default: // the sealers have enough to do
			ch.seal()
			r.sealing.Done()
		}
	}
	if w.stream != nil {
		w.acks.add(w)
	}
	r.writers.Done()
	if wake {
		l.signal()
	}
}

// ready tells whether the round loop waits for what r now holds. l.mu is held.
func (l *lane) ready(r *round) bool {
	switch l.waits {
	case waitRequest:
		return true
	case waitLinger:
		return len(l.full) > 0 || r.requests >= l.target || r.bytes >= l.enough(r)
	default:
		return false
	}
}

// enough is how many bytes make a round that is not worth waiting for more: chunks of 32 KiB are as cheap as any.
func (l *lane) enough(r *round) int64 {
	return min(int64(l.c.cfg.ChunkBytes)/2*int64(max(2, len(r.order))), l.c.cfg.RoundBytes)
}

func (l *lane) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run writes the rounds of the lane until ctx has ended and all that was taken is written or given up.
func (l *lane) run(ctx context.Context) {
	defer close(l.done)
	for _, o := range l.after {
		<-o.done
	}
	l.after = nil
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	for {
		r := l.next(ctx, timer)
		if r == nil {
			return
		}
		r.writers.Wait()
		l.write(r)
	}
}

// next waits for a round with something in it and takes it; nil when ctx has ended and all is written.
func (l *lane) next(ctx context.Context, timer *time.Timer) *round {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() != nil {
		l.stopped = true
	}
	for len(l.full) == 0 && l.filling.empty() {
		if l.stopped {
			return nil
		}
		l.await(ctx, waitRequest, nil)
	}
	if l.linger(timer) {
		l.await(ctx, waitLinger, timer)
		timer.Stop()
	}
	if len(l.full) > 0 {
		r := l.full[0]
		l.full = append(l.full[:0], l.full[1:]...)
		return r
	}
	r := l.filling
	l.filling = newRound()
	clear(l.acks)
	return r
}

// await gives up l.mu while it waits for a signal, the timer (unless nil) or the end of ctx.
func (l *lane) await(ctx context.Context, what waitState, timer *time.Timer) {
	select {
	case <-l.wake: // of an earlier wait
	default:
	}
	l.waits = what
	l.mu.Unlock()
	var expired <-chan time.Time
	if timer != nil {
		expired = timer.C
	}
	ended := false
	select {
	case <-l.wake:
	case <-expired:
	case <-ctx.Done():
		ended = true
	}
	l.mu.Lock()
	l.waits = waitNothing
	if ended {
		l.stopped = true
	}
}

// linger decides whether to wait for further requests, and sets the timer and the target if so. While several requests
// are in flight, those that the last round answered come back at once: waiting a little for them makes fewer and larger
// chunks. Where there are several lanes, those that other lanes answer come back to any of them: each waits for its share
// of all. One request at a time, or the first after a pause, does not wait. l.mu is held.
func (l *lane) linger(timer *time.Timer) bool {
	limit := l.c.cfg.Linger
	if l.stopped || limit <= 0 || len(l.full) > 0 {
		return false
	}
	r := l.filling
	target := 0
	if time.Since(l.lastDone) <= 2*limit {
		target = l.level
	}
	if n := len(l.c.lanes.Load().all); n > 1 {
		target = max(target, int(l.c.inFlight.Load())/n)
	}
	if target <= 1 || r.requests >= target || r.bytes >= l.enough(r) {
		return false
	}
	l.target = target
	timer.Reset(limit)
	return true
}

// write seals what is open, delivers the round and gives the results to those who wait.
func (l *lane) write(r *round) {
	c := l.c
	began := time.Now()
	c.sealRest(r)
	r.sealing.Wait()
	sealed := time.Now()
	l.tally = tally{}
	l.deliver(r)
	c.metrics.observe(r, l.tally, began, sealed)
	l.report(r)

	l.mu.Lock()
	l.level = r.requests + l.filling.requests // before any of them can come back
	c.inFlight.Add(int64(-r.requests))
	l.mu.Unlock()
	c.unstick(r)
	l.lastDone = time.Now()

	c.budget.Release(r.held)
	c.workspace.Release(r.reserved)
	for _, w := range r.claimed {
		w.claim.Resolve(w.span.offset(), w.span.version(), w.span.err())
	}
	close(r.done)
	for _, a := range r.acks {
		a.deliver()
	}
}

// reportAgain is how long after a line of the log another one about failures of the same kind follows.
const reportAgain = time.Minute

// kindOf tells failures apart that have different causes.
func kindOf(err error) error {
	for _, kind := range []error{topology.ErrDiskFull, topology.ErrOutcomeUnknown, topology.ErrShuttingDown, topology.ErrUnavailable} {
		if errors.Is(err, kind) {
			return kind
		}
	}
	return nil
}

// report logs that records of r were not written where the operator should know, once a minute for each kind of failure: a full disk
// lasts. The doors answer each failure to the client, and the metrics count it.
func (l *lane) report(r *round) {
	var failed *logBatch
	logs := 0
	for _, b := range r.order {
		if err := b.first.err; err != nil && !errors.Is(err, topology.ErrNotLeader) && !errors.Is(err, topology.ErrUnknownTopic) {
			failed = b
			logs++
		}
	}
	if failed == nil {
		return
	}
	kind, now := kindOf(failed.first.err), time.Now()
	if last, said := l.reported[kind]; said && now.Sub(last) < reportAgain {
		return
	}
	if l.reported == nil {
		l.reported = map[error]time.Time{}
	}
	l.reported[kind] = now
	l.c.log.Warn().Err(failed.first.err).Stringer("topic", failed.log.Topic).Int32("partition", int32(failed.log.Partition)).
		Int("logs", logs).Msg("failed to write records")
}
