package producing

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	minRetryDelay = 5 * time.Millisecond // between attempts, unless a route changes
	maxRetryDelay = 100 * time.Millisecond
	// minAttemptTime is the least time that an attempt gets, even at or past its deadline.
	minAttemptTime = 250 * time.Millisecond
	// localTimeSlack is how long, in ms, the base timestamp of a locally built batch can serve as
	// its append time. Other batches come from another clock and get no slack.
	localTimeSlack = 100
)

// leaderBatches holds the batches of an attempt that go to the same leader and generation.
type leaderBatches struct {
	here    bool
	gen     topology.GenerationID
	to      topology.Ordinal // the leader, unless here
	batches []*batch         // in order
}

func (g *leaderBatches) sameLeader(o *leaderBatches) bool {
	return g.here == o.here && g.gen == o.gen && g.to == o.to
}

// deadline returns when the retries of gc end. Its wait in a burst does not count (forward_queue.go).
func (pl *pipeline) deadline(gc *groupCommit) time.Time {
	timeout := pl.c.cfg.ProduceTimeout
	deadline := newWriteDeadline(gc.since.Add(timeout))
	deadline.extend(pl.progress.Add(timeout))
	return deadline.at
}

// deliver writes the unsettled batches in todo, which belong to gc, locally or through their leaders,
// and sets every result. It overwrites todo.
// Batches that a generation rejected or a leader may not have received are retried in order until
// the produce timeout. After that, a batch is rejected if no attempt can have written it, and its
// outcome is unknown otherwise.
//
// No other attempt of the pipeline runs meanwhile, so the records of a key stay in order.
func (pl *pipeline) deliver(gc *groupCommit, todo []*batch) {
	todo = slices.DeleteFunc(todo, isSettled)
	delay, held := minRetryDelay, false
	for {
		changed := pl.c.cfg.Router.Changed() // before the routes are read
		until := attemptDeadline(pl.deadline(gc))
		pl.groupByLeader(todo)
		pl.more = false
		for i := range pl.groups {
			if g := &pl.groups[i]; g.here {
				pl.appendLocal(g, until)
			} else {
				pl.forward(g, until)
			}
		}
		todo = slices.DeleteFunc(todo, isSettled)
		todo = pl.yieldToTopicLog(gc, todo)
		if len(todo) == 0 {
			return
		}
		deadline := pl.deadline(gc)
		if !time.Now().Before(deadline) {
			pl.giveUp(todo)
			return
		}
		if pl.more {
			continue
		}
		if !held {
			held = true
			pl.c.metrics.held.Add(float64(gc.requests))
		}
		pl.rejectQueuedInbound()
		wait.For(changed, min(delay, time.Until(deadline)))
		delay = min(2*delay, maxRetryDelay)
		pl.c.metrics.retried.Add(float64(len(todo)))
	}
}

// retry is deliver for batches that have had their first attempt.
func (pl *pipeline) retry(gc *groupCommit, todo []*batch) {
	todo = slices.DeleteFunc(todo, isSettled)
	if !time.Now().Before(pl.deadline(gc)) {
		pl.giveUp(todo)
		return
	}
	pl.c.metrics.retried.Add(float64(len(todo)))
	pl.deliver(gc, todo)
}

func isSettled(rb *batch) bool { return rb.settled }

// attemptDeadline extends deadline to at least minAttemptTime from now.
func attemptDeadline(deadline time.Time) time.Time {
	return wait.Later(deadline, time.Now().Add(minAttemptTime))
}

// groupByLeader puts the batches that can be attempted now into pl.groups, and rejects those that
// never can.
func (pl *pipeline) groupByLeader(todo []*batch) {
	pl.groups = pl.groups[:0]
	var at *destination
	var route topology.Route
	var known, ok bool
	for _, rb := range todo {
		if rb.dest != at {
			at = rb.dest
			route, ok = pl.c.cfg.Router.Route(at.start)
			known = at.internal || pl.c.cfg.Known(at.log.Topic)
		}
		switch {
		case at.pinned != 0 && !(ok && route.Here && !route.Sealed && route.Generation.Version == at.pinned):
			pl.reject(rb, errMoved)
		case !known:
			pl.reject(rb, fmt.Errorf("%w: the topic was deleted during the request", topology.ErrUnknownTopic))
		case rb.from != nil && rb.sentFor != route.Generation.Version:
			// The frame was delayed. Its sender may since have resent it, or abandoned it and sent
			// later batches to an intermediate leader. Otherwise the sender retries now.
			pl.reject(rb, errNotHere)
		case ok && route.Here && !route.Sealed:
			pl.addToGroup(leaderBatches{here: true, gen: route.Generation.ID()}, rb)
		case rb.from != nil:
			pl.reject(rb, errNotHere)
		case !ok && rb.inDoubt:
			rb.err = topology.ErrNotLeader // a leader was known earlier, so keep trying
		case !ok:
			pl.reject(rb, topology.ErrNotLeader)
		case route.Sealed || route.Generation.Leader == pl.c.cfg.Self:
			rb.err = nil // giveUp supplies the error
			if at.internal {
				pl.reject(rb, errBetweenGenerations(at))
			}
		case at.internal:
			pl.reject(rb, topology.ErrNotLeader)
		default:
			pl.addToGroup(leaderBatches{gen: route.Generation.ID(), to: route.Generation.Leader}, rb)
		}
	}
}

func errBetweenGenerations(at *destination) error {
	return fmt.Errorf("%w: the range of token %d is between generations", topology.ErrUnavailable, at.start)
}

// addToGroup adds rb to the group with the leader and generation of g.
func (pl *pipeline) addToGroup(g leaderBatches, rb *batch) {
	for i := range pl.groups {
		if o := &pl.groups[i]; o.sameLeader(&g) {
			o.batches = append(o.batches, rb)
			return
		}
	}
	n := len(pl.groups)
	pl.groups = slices.Grow(pl.groups, 1)[:n+1]
	g.batches = append(pl.groups[n].batches[:0], rb) // reuses the list of an earlier attempt
	pl.groups[n] = g
}

// settle sets the final result of rb.
func (pl *pipeline) settle(rb *batch, base topology.Offset, version topology.Version, err error) {
	rb.settled, rb.base, rb.version, rb.err = true, base, version, err
	if err != nil && !errors.Is(err, topology.ErrConflict) {
		pl.stats.failed++
	}
	rb.sealed.Release()
	rb.sealed = nil
	if rb.from != nil {
		rb.from.overlapping.Store(pl.announcesOverlap())
		rb.from.settle(rb)
	}
}

// settleWritten settles rb as written locally.
func (pl *pipeline) settleWritten(rb *batch, base topology.Offset, version topology.Version) {
	t := &pl.stats
	t.batches++
	t.stored += int64(len(rb.sealed.Bytes))
	if !rb.dest.internal && !rb.dest.imported && !rb.isMarker() {
		t.records += int64(rb.records)
		t.bytes += rb.bytes
	}
	pl.settle(rb, base, version, nil)
}

// reject settles rb as not written, or as unknown if an earlier attempt may have written it.
func (pl *pipeline) reject(rb *batch, err error) {
	isDecided := isUnknown(err) || errors.Is(err, errGrown) // the leader has looked for those attempts
	if rb.inDoubt && rb.from == nil && !isDecided {
		err = errRetryFailed(err)
	}
	if rb.sequenced && rb.from == nil {
		pl.sequencer.broken = true
	}
	pl.settle(rb, 0, 0, err)
}

// giveUp rejects the batches that are unsettled at the deadline.
func (pl *pipeline) giveUp(todo []*batch) {
	for _, rb := range todo {
		err := rb.err
		if err == nil {
			err = errBetweenGenerations(rb.dest)
		}
		if rb.inDoubt {
			err = fmt.Errorf("%w: the write was not confirmed within %s: %w", topology.ErrOutcomeUnknown, pl.c.cfg.ProduceTimeout, err)
		}
		pl.reject(rb, err)
	}
}
