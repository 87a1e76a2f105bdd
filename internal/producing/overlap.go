package producing

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/producing/dedup"
)

// When commits are slow or full, a pipeline overlaps the first attempts of several group commits, so
// that a write waits only for the disks (P16):
//
//  1. A group commit starts while others are in flight if all their batches are ordered, and its own
//     go to the same leader and generation. Local batches are ordered once they have offsets.
//     Forwarded ones are ordered by their sequences, which the leader checks.
//  2. Group commits finish in the order in which they started.
//  3. If a first attempt leaves a batch unsettled, no further one starts. The pipeline collects the
//     results of all attempts in flight, and then retries one group commit at a time, oldest first.
//
// A log thus never has a batch without its predecessors in flight: a generation keeps a prefix of
// the offsets that it assigned, and a leader accepts no gap in the sequences. A retry cannot be
// overtaken, because retries never overlap with anything.
//
// The commit loop owns all delivery state. Another goroutine only waits in the Replicator or the
// Forwarder. Overlapping only group commits without a common log would need none of these rules, but
// would not help a busy partition.
const (
	// maxOverlap is the most group commits that a pipeline has in flight. Unless they are full, their
	// starts are spread evenly over the duration of a commit.
	maxOverlap = 8
	// stallAfter is the age of an attempt at which no other starts behind it. Later writes then stay
	// queued, and can be rejected with a known outcome. Where commits usually take about that long, the
	// limit grows with them, up to maxStallAfter.
	stallAfter    = 250 * time.Millisecond
	maxStallAfter = time.Second
)

// overlapWindow holds the group commits that a pipeline has in flight.
type overlapWindow struct {
	pl      *pipeline
	flights []*flight // oldest first
	paused  bool      // no group commit starts until the window is empty
}

// flight is a group commit during its first attempt.
type flight struct {
	leaderBatches
	gc      *groupCommit
	started time.Time
	longest int // most batches of one log, if forwarded

	ordered atomic.Bool   // another group commit may follow
	done    chan struct{} // closed when the attempt has ended
	collect func()        // applies the results, after done; runs on the commit loop
}

// run commits gc and the group commits that can overlap with it. It returns when none is in flight.
func (w *overlapWindow) run(ctx context.Context, gc *groupCommit, timer *time.Timer) {
	w.paused = false
	for ; gc != nil; gc = w.next(ctx, timer) {
		todo := w.pl.seal(gc, nil)
		if !w.start(gc, todo) {
			w.drain()
			w.pl.deliver(gc, todo)
			w.pl.finish(gc)
		}
	}
}

// start begins the first attempt for gc, unless that must not overlap with others. It may reject
// some of the batches in either case.
func (w *overlapWindow) start(gc *groupCommit, todo []*batch) bool {
	pl := w.pl
	pl.groupByLeader(todo)
	if len(pl.groups) != 1 || len(pl.groups[0].batches) != countUnsettled(todo) {
		return false
	}
	f := &flight{leaderBatches: pl.groups[0], gc: gc, started: time.Now(), done: make(chan struct{})}
	f.batches = slices.Clone(f.batches) // pl.groups is reused
	follows := len(w.flights) > 0
	if follows && !w.flights[0].sameLeader(&f.leaderBatches) {
		return false
	}
	until := attemptDeadline(pl.deadline(gc))
	if f.here {
		w.startLocal(f, until)
	} else {
		f.longest = longestRun(f.batches)
		if !w.canForward(f) {
			return false
		}
		w.startForward(f, until, follows)
	}
	if follows {
		pl.c.metrics.overlapped.Inc()
	}
	w.flights = append(w.flights, f)
	return true
}

func (w *overlapWindow) startLocal(f *flight, until time.Time) {
	pl := w.pl
	ctx, cancel := context.WithDeadline(context.Background(), until)
	attempt := new(localAttempt)
	pl.prepare(ctx, &f.leaderBatches, attempt)
	var ordered func()
	if nonePostponed := len(attempt.pending) == countUnsettled(f.batches); nonePostponed {
		ordered = func() { w.markOrdered(f) }
	}
	f.collect = func() {
		defer cancel()
		if pl.isFull(f.gc) {
			pl.pace.observeFull(time.Since(f.started))
		}
		pl.settleLocal(ctx, f.gen, attempt)
	}
	go func() {
		defer close(f.done)
		attempt.run(ctx, pl.c.cfg.Replicator, f.gen, ordered)
	}()
}

// announcesOverlap reports whether the brokers that forward to this pipeline should overlap too. With
// one frame in flight, each would wait for the sync of another's frame and then for its own, which is
// slower than if no broker overlapped.
func (pl *pipeline) announcesOverlap() bool {
	return pl.pace.isSlow()
}

// canForward reports whether f fits into one frame that continues those in flight.
func (w *overlapWindow) canForward(f *flight) bool {
	perLog := f.longest
	for _, earlier := range w.flights {
		perLog += earlier.longest
	}
	recognized := perLog <= dedup.MaxInFlight // even if all responses are lost
	return recognized && batchesPerFrame(f.batches) == len(f.batches) && w.pl.sequencer.continues(f.batches)
}

func (w *overlapWindow) startForward(f *flight, until time.Time, follows bool) {
	pl := w.pl
	for _, rb := range f.batches {
		rb.follows = follows
	}
	release := pl.prepareFrame(f.batches)
	var attempt forwardAttempt
	f.collect = func() {
		for _, rb := range f.batches {
			rb.follows = false
		}
		pl.settleForwarded(&f.leaderBatches, len(f.batches), &attempt, true)
	}
	go func() {
		defer close(f.done)
		attempt.run(pl.c, &f.leaderBatches, f.batches, until, func() {
			release()
			w.markOrdered(f) // the frame has left, so the next one does not normally overtake it
		})
	}()
}

// markOrdered may be called from any goroutine.
func (w *overlapWindow) markOrdered(f *flight) {
	f.ordered.Store(true)
	w.pl.signal()
}

// next finishes group commits until another may start, and returns that one. It returns nil once
// the window is empty.
func (w *overlapWindow) next(ctx context.Context, timer *time.Timer) *groupCommit {
	pl := w.pl
	for len(w.flights) > 0 {
		oldest, newest := w.flights[0], w.flights[len(w.flights)-1]
		select {
		case <-oldest.done:
			w.finishOldest()
			continue
		default:
		}
		var due <-chan time.Time
		isOpen := ctx.Err() == nil && w.isOpen()
		if isOpen && w.admitsFull() && pl.hasFull() {
			return pl.take()
		}
		if isOpen && w.admitsPartial() && pl.hasQueued() {
			left := time.Until(newest.started.Add(pl.pace.interval()))
			if left <= 0 {
				return pl.take()
			}
			timer.Reset(left)
			due = timer.C
		}
		select {
		case <-oldest.done:
		case <-pl.wake:
		case <-due:
		}
		timer.Stop()
	}
	return nil
}

// isOpen reports whether a group commit may follow those in flight, of which there is at least one.
func (w *overlapWindow) isOpen() bool {
	oldest, newest := w.flights[0], w.flights[len(w.flights)-1]
	if w.paused || !newest.ordered.Load() {
		return false
	}
	return len(w.flights) < maxOverlap && time.Since(oldest.started) < w.pl.pace.stallAge()
}

// admitsPartial reports whether an open window takes a group commit that could still grow.
func (w *overlapWindow) admitsPartial() bool {
	return w.pl.pace.isSlow() && w.bytes() < w.pl.c.cfg.CommitBytes
}

// admitsFull reports whether an open window takes a full group commit, which waiting would not make
// cheaper. Only a leader sends several, because it has each forwarding broker's as well.
func (w *overlapWindow) admitsFull() bool {
	return w.flights[0].here && w.bytes()/w.pl.c.cfg.CommitBytes < w.pl.pace.fullCommits
}

func (w *overlapWindow) bytes() (total int64) {
	for _, f := range w.flights {
		total += f.gc.bytes
	}
	return total
}

// finishOldest takes the results of the oldest attempt, which has ended.
func (w *overlapWindow) finishOldest() {
	f := w.flights[0]
	f.await()
	if countUnsettled(f.batches) > 0 {
		w.drain()
		return
	}
	w.flights = slices.Delete(w.flights, 0, 1)
	w.pl.finish(f.gc)
}

// drain finishes all group commits in flight. It retries only when no attempt is running.
func (w *overlapWindow) drain() {
	for len(w.flights) > 0 {
		f := w.flights[0]
		f.await()
		if countUnsettled(f.batches) > 0 {
			for _, later := range w.flights[1:] {
				later.await()
			}
			w.pl.retry(f.gc, slices.Clone(f.batches))
		}
		w.flights = slices.Delete(w.flights, 0, 1)
		w.pl.finish(f.gc)
	}
}

// await waits for the attempt of f and applies its results, unless that has been done.
func (f *flight) await() {
	if f.collect != nil {
		<-f.done
		f.collect()
		f.collect = nil
	}
}

func countUnsettled(batches []*batch) (n int) {
	for _, rb := range batches {
		if !rb.settled {
			n++
		}
	}
	return n
}

// longestRun returns the most consecutive batches of one log.
func longestRun(batches []*batch) (longest int) {
	run := 0
	for i, rb := range batches {
		if i > 0 && rb.dest.log != batches[i-1].dest.log {
			run = 0
		}
		run++
		longest = max(longest, run)
	}
	return longest
}
