package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// maxForward limits the bytes of batches in a frame, unless a single batch is larger.
const maxForward = 32 << 20

// watchAfter delays watching for a leader change, so that most responses need no extra goroutine.
const watchAfter = 20 * time.Millisecond

// forwardAttempt is the outcome of one frame.
type forwardAttempt struct {
	results        []batchResult
	leaderOverlaps bool
	err            error
	took           time.Duration
}

// run changes no delivery state, so it may run outside the commit loop.
func (at *forwardAttempt) run(c *Coalescer, g *leaderBatches, batches []*batch, until time.Time, release func()) {
	began := time.Now()
	at.results, at.leaderOverlaps, at.err = c.roundTrip(g.to, g.gen.Version, batches, until, release)
	at.took = time.Since(began)
}

// forward sends one frame of g's batches to their leader. Batches that the response does not settle
// remain for another attempt.
func (pl *pipeline) forward(g *leaderBatches, until time.Time) {
	batches := g.batches[:batchesPerFrame(g.batches)]
	var attempt forwardAttempt
	attempt.run(pl.c, g, batches, until, pl.prepareFrame(batches))
	pl.settleForwarded(g, len(batches), &attempt, false)
	frameSettled := countUnsettled(batches) == 0
	if frameSettled && len(batches) < len(g.batches) {
		pl.more = true
	}
}

// prepareFrame gives the batches their sequences, and retains their buffers until release is called.
func (pl *pipeline) prepareFrame(batches []*batch) (release func()) {
	bufs := make([]*memory.Buffer, len(batches))
	for i, rb := range batches {
		if !rb.sequenced {
			rb.sealed = pl.exclusive(rb.sealed)
			pl.assignSequence(rb)
		}
		rb.sealed.Retain()
		bufs[i] = rb.sealed
	}
	return func() {
		for _, b := range bufs {
			b.Release()
		}
	}
}

// settleForwarded applies the outcome of a frame with the first n batches of g. overlapped means that
// other frames may have been in flight.
func (pl *pipeline) settleForwarded(g *leaderBatches, n int, at *forwardAttempt, overlapped bool) {
	if at.err != nil {
		pl.forwardFailed(g.to, g.batches[:n], at.err)
		return
	}
	if slices.ContainsFunc(at.results, func(r batchResult) bool { return r.code == codeWritten }) {
		pl.pace.observe(at.took)
		pl.pace.leaderOverlaps = at.leaderOverlaps
	}
	if at.results[0].code == codeBusy { // a leader rejects a frame as a whole
		pl.progress = time.Now()
	}
	for i := range at.results {
		res := &at.results[i]
		if overlapped && res.code == codeGap { // the retry shows whether another frame has closed the gap
			g.batches[i].err = res.code.err(g.to)
			continue
		}
		pl.applyResult(g.batches, i, res, res.code.err(g.to))
	}
}

// roundTrip sends one frame to a leader and returns a result per batch. See Forwarder for release.
func (c *Coalescer) roundTrip(to topology.Ordinal, version topology.Version, batches []*batch, deadline time.Time, release func()) (_ []batchResult, leaderOverlaps bool, _ error) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	watched := make(chan struct{})
	watcher := time.AfterFunc(watchAfter, func() {
		defer close(watched)
		if batches[0].sequenced { // without a sequence, resending is unsafe
			c.cancelOnLeaderChange(ctx, cancel, to, batches[0].dest)
		}
	})
	c.metrics.forwarded.Add(float64(len(batches)))
	began := time.Now()
	response, err := c.cfg.Forwarder.Forward(ctx, to, encodeForward(batches, version), release)
	cancel()
	if !watcher.Stop() {
		<-watched
	}
	c.metrics.forwarding.Observe(time.Since(began).Seconds())
	var results []batchResult
	if err == nil {
		if results, err = decodeResults(response); err == nil && len(results) != len(batches) {
			err = fmt.Errorf("%w: %d results for %d batches", errFrame, len(results), len(batches))
		}
	}
	leaderOverlaps = err == nil && response[0] == frameResultsOverlapping
	return results, leaderOverlaps, err
}

// batchesPerFrame returns how many of the leading batches fit into one frame.
func batchesPerFrame(batches []*batch) int {
	size, ofLog := 0, 0
	for i, rb := range batches {
		if i > 0 && rb.dest.log == batches[i-1].dest.log {
			ofLog++
		} else {
			ofLog = 1
		}
		if size += len(rb.sealed.Bytes); i > 0 && (size > maxForward || ofLog > dedup.MaxInFlight) {
			return i
		}
	}
	return len(batches)
}

// cancelOnLeaderChange cancels a forward once another broker leads the range, so that a hung leader
// does not delay writes.
func (c *Coalescer) cancelOnLeaderChange(ctx context.Context, cancel func(), to topology.Ordinal, at *destination) {
	for {
		changed := c.cfg.Router.Changed()
		if route, ok := c.cfg.Router.Route(at.start); ok && !route.Sealed && route.Generation.Leader != to {
			cancel()
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// forwardFailed leaves batches for another attempt. They may have been written unless err is
// ErrNotSent.
func (pl *pipeline) forwardFailed(to topology.Ordinal, batches []*batch, err error) {
	inDoubt := !errors.Is(err, ErrNotSent)
	err = fmt.Errorf("%w: the range leader, broker %d, is not responding: %w", topology.ErrUnavailable, to, err)
	for _, rb := range batches {
		rb.err = err
		rb.inDoubt = rb.inDoubt || inDoubt
	}
}

// applyResult settles batch i from the leader's result, or leaves it for another attempt.
func (pl *pipeline) applyResult(batches []*batch, i int, res *batchResult, err error) {
	rb := batches[i]
	switch {
	case err == nil:
		if res.code == codeDuplicate {
			pl.c.metrics.duplicates.Inc()
		}
		pl.settle(rb, res.base, res.version, nil)
	case res.code == codeGap:
		// An earlier batch was abandoned, so the leader rejected this one. A new epoch closes the
		// gap.
		rb.err = err
		for _, b := range batches[:i] {
			if !b.settled && b.dest.log == rb.dest.log {
				return // the earlier batch is still being retried
			}
		}
		if rb.inDoubt {
			// Its unanswered frame may still arrive, with or behind the batch that closes the gap. A
			// copy in a new epoch would then be a duplicate.
			pl.reject(rb, err)
			return
		}
		pl.clearSequences(batches[i:], rb.dest.log)
	case res.code.retry() || res.code == codeUnknown:
		rb.err = err
		rb.inDoubt = rb.inDoubt || res.code == codePending || res.code == codeUnknown
	default:
		pl.reject(rb, err)
	}
}
