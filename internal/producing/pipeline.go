package producing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// pipeline is the unit of ordering. It writes the records of all partitions that start in one
// range, one group commit after another. See overlap.go for when they overlap. Pipelines are
// independent, so an unwritable range delays no other.
type pipeline struct {
	c     *Coalescer
	after []*pipeline   // predecessors for its range, which must end before it writes
	done  chan struct{} // closed once every queued write is settled
	wake  chan struct{} // signals the commit loop

	forwards *forwardQueue // for the range's frames that bypass the pipeline

	mu      sync.Mutex
	stopped bool                            // under mu: the loop is about to end or has ended
	retired bool                            // under mu: replaced after a ring change
	full    []*groupCommit                  // under mu: closed group commits, oldest first
	filling *groupCommit                    // under mu: accepts writes
	acks    map[*core.AppendStream]*ackList // under mu: index of filling.acks
	waits   waitState                       // under mu
	target  int                             // under mu: request count that ends the linger
	taken   <-chan struct{}                 // under mu: done of the group commit that was taken last

	// Owned by the commit loop.
	lastInFlight int // requests in flight when the last group commit finished
	lastDone     time.Time
	progress     time.Time           // when a group commit was last stored whole, or the leader's memory was full
	reported     map[error]time.Time // when each kind of failure was last logged
	sequencer    sequencer
	stats        commitStats // since the last group commit finished
	pace         commitPace
	window       overlapWindow
	todo         []*batch
	groups       []leaderBatches
	more         bool         // a full frame was settled, and more batches wait
	local        localAttempt // reused by the attempts that do not overlap
	blocked      []topology.LogID
}

// waitState is the event that the commit loop waits for.
type waitState int

const (
	waitNothing    waitState = iota // busy
	waitRequest                     // any request
	waitLinger                      // enough requests or bytes
	waitForeground                  // a write that is not in the background
	waitFull                        // a full group commit
)

func newPipeline(c *Coalescer) *pipeline {
	pl := &pipeline{c: c, acks: map[*core.AppendStream]*ackList{}, done: make(chan struct{}), wake: make(chan struct{}, 1), filling: newGroupCommit(), sequencer: newSequencer()}
	pl.pace = commitPace{fast: &c.fast, linger: c.cfg.Linger, fullCommits: 1}
	pl.pace.maxFullCommits = max(c.cfg.OverlapBytes/c.cfg.CommitBytes, 1)
	pl.reported = map[error]time.Time{}
	pl.window.pl = pl
	pl.forwards = newForwardQueue(c.cfg.CommitBytes)
	return pl
}

// put implements Coalescer.put for the writes of one range.
func (pl *pipeline) put(writes []*write) error {
	pl.mu.Lock()
	gc, err := pl.openFor(writes[0].isForwarded)
	if err != nil {
		pl.mu.Unlock()
		return err
	}
	wake := false
	for _, w := range writes {
		w.list = pl.batchesOf(gc, &w.destination)
		wake = pl.admit(gc, w)
	}
	pl.mu.Unlock()
	pl.fill(gc, wake, writes...)
	return nil
}

// open returns the group commit that accepts writes. pl.mu must be held.
func (pl *pipeline) open() (*groupCommit, error) {
	if pl.retired {
		return nil, errRetired
	}
	if pl.stopped {
		return nil, topology.ErrShuttingDown
	}
	if gc := pl.filling; pl.isFull(gc) {
		pl.full = append(pl.full, gc)
		pl.filling = newGroupCommit()
		clear(pl.acks)
	}
	return pl.filling, nil
}

func (pl *pipeline) isFull(gc *groupCommit) bool { return gc.bytes >= pl.c.cfg.CommitBytes }

// openFor is open, but lets a write of another broker pass the backlog of this broker's clients. Its
// sender cannot see that backlog move, and would time out. Each queued group commit takes CommitBytes
// of such writes, which keep their order. pl.mu must be held.
func (pl *pipeline) openFor(isForwarded bool) (*groupCommit, error) {
	filling, err := pl.open()
	if err != nil || !isForwarded {
		return filling, err
	}
	for _, gc := range pl.full {
		if gc.forwardedBytes < pl.c.cfg.CommitBytes {
			return gc, nil
		}
	}
	return filling, nil
}

// batchesOf returns the batch list of a destination in gc. pl.mu must be held.
func (pl *pipeline) batchesOf(gc *groupCommit, at *destination) *logBatches {
	id := batchKey{at.log, at.pinned, at.expected, at.finishing, at.isLetter}
	b := gc.logs[id]
	if b == nil {
		b = &logBatches{destination: *at, payoff: pl.c.payoffs.of(at.log.Topic), codec: pl.c.codecAt(at)}
		if gc.logs == nil {
			gc.logs = map[batchKey]*logBatches{}
		}
		gc.logs[id] = b
		gc.order = append(gc.order, b)
	}
	return b
}

// admit accounts for w in gc. The caller must then call fill with wake. pl.mu must be held.
func (pl *pipeline) admit(gc *groupCommit, w *write) (wake bool) {
	gc.begin()
	gc.requests += w.requests
	pl.c.inFlight.Add(int64(w.requests))
	gc.bytes += w.bytes
	if w.background {
		gc.backgroundBytes += w.bytes
	}
	if w.isForwarded {
		gc.forwardedBytes += w.bytes
	}
	gc.held += w.held
	if w.source != nil {
		gc.reserved += w.source.transfer(w.bytes)
	}
	gc.writers.Add(1)
	if w.stream != nil {
		w.acks = pl.acksOf(w.stream)
	}
	if w.claim != nil {
		gc.claimed = append(gc.claimed, w)
	}
	return pl.ready(gc)
}

// fill copies the records of admitted writes into their lists, and passes the batches that close to the
// sealers.
func (pl *pipeline) fill(gc *groupCommit, wake bool, writes ...*write) {
	for rest := writes; len(rest) > 0; {
		list := rest[0].list
		n := 1
		for n < len(rest) && rest[n].list == list {
			n++
		}
		var few [4]*batch
		pl.startSealing(gc, list.append(gc, rest[:n], pl.c.cfg.BatchBytes, few[:0]))
		rest = rest[n:]
	}
	for _, w := range writes {
		if w.stream != nil {
			w.acks.add(w)
		}
	}
	gc.writers.Add(-len(writes))
	if wake {
		pl.signal()
	}
}

// startSealing passes closed batches of gc to the sealers.
func (pl *pipeline) startSealing(gc *groupCommit, closed []*batch) {
	for _, rb := range closed {
		gc.sealing.Add(1)
		select {
		case pl.c.seals <- rb:
		default: // the sealers are busy
			rb.seal()
			gc.sealing.Done()
		}
	}
}

// ready reports whether gc should wake the commit loop. pl.mu must be held.
func (pl *pipeline) ready(gc *groupCommit) bool {
	switch pl.waits {
	case waitRequest:
		return true
	case waitForeground:
		return len(pl.full) > 0 || !gc.isBackground()
	case waitLinger:
		return len(pl.full) > 0 || gc.requests >= pl.target || gc.bytes >= pl.lingerBytes(gc)
	case waitFull:
		return pl.isFull(gc)
	default:
		return false
	}
}

// lingerBytes returns the size at which lingering stops paying. Batches of 32 KiB are as efficient
// as larger ones.
func (pl *pipeline) lingerBytes(gc *groupCommit) int64 {
	return min(int64(pl.c.cfg.BatchBytes)/2*int64(max(2, len(gc.order))), pl.c.cfg.CommitBytes)
}

func (pl *pipeline) signal() {
	wait.Signal(pl.wake)
}

// run is the commit loop. It returns once ctx has ended and every queued write is settled.
func (pl *pipeline) run(ctx context.Context) {
	defer close(pl.done)
	for _, o := range pl.after {
		<-o.done
	}
	pl.after = nil
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	for {
		gc := pl.next(ctx, timer)
		if gc == nil {
			return
		}
		if pl.pace.isSlow() || pl.isFull(gc) {
			pl.window.run(ctx, gc, timer)
		} else {
			pl.commit(gc)
		}
	}
}

// next waits for a non-empty group commit and closes it. It returns nil once the pipeline is
// stopped and drained.
func (pl *pipeline) next(ctx context.Context, timer *time.Timer) *groupCommit {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if ctx.Err() != nil {
		pl.stopped = true
	}
	for len(pl.full) == 0 && pl.filling.empty() {
		if pl.stopped {
			return nil
		}
		pl.await(ctx, waitRequest, nil)
	}
	if pl.mayLinger() && pl.filling.isBackground() {
		timer.Reset(pl.c.cfg.Linger)
		pl.await(ctx, waitForeground, timer)
		timer.Stop()
	}
	if pl.linger(timer) {
		pl.await(ctx, waitLinger, timer)
		timer.Stop()
	}
	return pl.takeLocked()
}

// hasQueued reports whether a group commit waits to be written. If not, the next request signals
// the commit loop.
func (pl *pipeline) hasQueued() bool {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if len(pl.full) == 0 && pl.filling.empty() {
		pl.waits = waitRequest
		return false
	}
	pl.waits = waitNothing
	return true
}

// hasFull reports whether a full group commit waits to be written. If not, the request that fills one
// signals the commit loop.
func (pl *pipeline) hasFull() bool {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if len(pl.full) > 0 || pl.isFull(pl.filling) {
		return true
	}
	pl.waits = waitFull
	return false
}

// take closes and returns the oldest queued group commit.
func (pl *pipeline) take() *groupCommit {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	return pl.takeLocked()
}

func (pl *pipeline) takeLocked() *groupCommit {
	pl.waits = waitNothing
	gc := pl.filling
	if len(pl.full) > 0 {
		gc = pl.full[0]
		pl.full = slices.Delete(pl.full, 0, 1)
	} else {
		pl.filling = newGroupCommit()
		clear(pl.acks)
	}
	pl.taken = gc.done
	return gc
}

// lastQueued returns a channel that closes once all writes so far are settled, or nil if there were none.
func (pl *pipeline) lastQueued() <-chan struct{} {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	switch {
	case !pl.filling.empty():
		return pl.filling.done
	case len(pl.full) > 0:
		return pl.full[len(pl.full)-1].done
	}
	return pl.taken
}

// await releases pl.mu while it waits for a signal, the optional timer or the end of ctx.
func (pl *pipeline) await(ctx context.Context, what waitState, timer *time.Timer) {
	select {
	case <-pl.wake: // stale signal
	default:
	}
	pl.waits = what
	pl.mu.Unlock()
	var expired <-chan time.Time
	if timer != nil {
		expired = timer.C
	}
	ended := false
	select {
	case <-pl.wake:
	case <-expired:
	case <-ctx.Done():
		ended = true
	}
	pl.mu.Lock()
	pl.waits = waitNothing
	if ended {
		pl.stopped = true
	}
}

// mayLinger reports whether the filling group commit may wait for more writes. pl.mu must be held.
func (pl *pipeline) mayLinger() bool {
	return !pl.stopped && pl.c.cfg.Linger > 0 && len(pl.full) == 0
}

// linger reports whether to wait for more requests, and if so sets the timer and target. Clients
// acknowledged by the last group commit send again at once, so a short wait yields fewer, larger
// batches. They may send to any pipeline, so each waits for its share of all requests in flight. A
// lone request, or the first after an idle period, does not wait. pl.mu must be held.
func (pl *pipeline) linger(timer *time.Timer) bool {
	limit := pl.c.cfg.Linger
	if !pl.mayLinger() {
		return false
	}
	gc := pl.filling
	target := 0
	if time.Since(pl.lastDone) <= 2*limit {
		target = pl.lastInFlight
	}
	if n := len(pl.c.pipelines.Load().all); n > 1 {
		target = max(target, int(pl.c.inFlight.Load())/n)
	}
	if target <= 1 || gc.requests >= target || gc.bytes >= pl.lingerBytes(gc) {
		return false
	}
	pl.target = target
	timer.Reset(limit)
	return true
}

// commit writes gc while nothing else is in flight.
func (pl *pipeline) commit(gc *groupCommit) {
	todo := pl.seal(gc, pl.todo[:0])
	pl.deliver(gc, todo)
	clear(todo)
	pl.todo = nil
	if len(todo) <= maxPooledRecords {
		pl.todo = todo
	}
	pl.finish(gc)
}

// seal encodes the batches of a closed group commit, and appends them to dst.
func (pl *pipeline) seal(gc *groupCommit, dst []*batch) []*batch {
	gc.writers.Wait()
	gc.began = time.Now()
	pl.c.sealOpen(gc)
	gc.sealing.Wait()
	batches := gc.batches(dst)
	pl.c.metrics.observeSealed(gc, batches)
	return batches
}

// finish releases the memory of gc, whose batches are settled, and notifies its waiters.
func (pl *pipeline) finish(gc *groupCommit) {
	c := pl.c
	c.metrics.observe(gc, pl.stats)
	if pl.stats.failed == 0 {
		pl.progress = time.Now()
	}
	pl.stats = commitStats{}
	pl.logFailures(gc)

	pl.mu.Lock()
	pl.lastInFlight = gc.requests + pl.filling.requests // before their clients can send again
	c.inFlight.Add(int64(-gc.requests))
	pl.mu.Unlock()
	c.unstick(gc)
	pl.lastDone = time.Now()

	c.budget.Release(gc.held)
	c.workspace.Release(gc.reserved)
	for _, w := range gc.claimed {
		w.claim.Resolve(w.span.offset(), w.span.version(), w.span.err())
	}
	close(gc.done)
	for _, a := range gc.acks {
		a.deliver()
	}
}

// failureLogInterval is the minimum time between log lines for one kind of failure.
const failureLogInterval = time.Minute

// failureKind classifies an error for rate-limited logging.
func failureKind(err error) error {
	for _, kind := range []error{topology.ErrDiskFull, topology.ErrOutcomeUnknown, topology.ErrShuttingDown, topology.ErrUnavailable} {
		if errors.Is(err, kind) {
			return kind
		}
	}
	return nil
}

// logFailures logs the write failures that concern the operator. It is rate-limited, because
// conditions such as a full disk persist. Clients and metrics see every failure.
func (pl *pipeline) logFailures(gc *groupCommit) {
	var failed *logBatches
	logs := 0
	for _, b := range gc.order {
		if err := b.first.err; err != nil && !mustPlaceAgain(err) && !errors.Is(err, topology.ErrNotLeader) && !errors.Is(err, topology.ErrUnknownTopic) && !errors.Is(err, topology.ErrConflict) {
			failed = b
			logs++
		}
	}
	if failed == nil {
		return
	}
	kind, now := failureKind(failed.first.err), time.Now()
	if last, said := pl.reported[kind]; said && now.Sub(last) < failureLogInterval {
		return
	}
	pl.reported[kind] = now
	pl.c.log.Warn().Err(failed.first.err).Str("topic", cmp.Or(failed.name, failed.log.Topic.String())).
		Int32("partition", int32(failed.log.Partition)).Int("logs", logs).Msg("failed to write records")
}
