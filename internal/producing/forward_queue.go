package producing

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/semaphore"
)

// A burst waits at the brokers that received it.
//
// A pipeline forwards about one group commit at a time. Writes with an idempotency key and the
// batches of clients travel in frames of their own, so a forwardQueue gives them the same window.
// Without it, a broker would send its whole budget to a leader that has memory for a part of it, and
// send the rest again after every backoff.
//
// The produce timeout is meant for a range that takes no writes. It therefore restarts whenever the
// writes ahead in a queue are stored, or the leader reports that its memory is full.
//
// A write whose client has given up leaves the queue, or else the client's retry would wait behind it.
// That is a timeout like any other: its successors wait for its sequence or fail with it, as they would
// if its deadline had passed.

// maxQueueTime is the most that a queue adds to the produce timeout. By default, their sum is well
// below ProducerConfig.ResponseTimeout.
const maxQueueTime = 16 * time.Second

// writeDeadline is when the retries of a write end.
type writeDeadline struct {
	at     time.Time
	latest time.Time // to which at can be extended
}

func newWriteDeadline(at time.Time) writeDeadline {
	return writeDeadline{at: at, latest: at.Add(maxQueueTime)}
}

// extend moves the deadline toward to, but never back.
func (d *writeDeadline) extend(to time.Time) {
	if to.After(d.latest) {
		to = d.latest
	}
	d.at = wait.Later(d.at, to)
}

// expire ends the retries now, and for good.
func (d *writeDeadline) expire() {
	d.at = time.Now()
	d.latest = d.at
}

// errNoTurn means that a frame was not sent, because the leader changed, the deadline passed or the
// client gave up while it was queued.
var errNoTurn = fmt.Errorf("%w: the range leader has not responded to earlier writes", topology.ErrUnavailable)

// forwardQueue admits the frames of a range in order of arrival. It is safe for concurrent use.
type forwardQueue struct {
	window      *semaphore.Weighted // bytes of records in flight
	windowBytes int64

	mu       sync.Mutex
	progress time.Time // under mu: when a frame was last stored, or found the leader's memory full
}

func newForwardQueue(windowBytes int64) *forwardQueue {
	return &forwardQueue{window: semaphore.NewWeighted(windowBytes), windowBytes: windowBytes}
}

func (q *forwardQueue) recordProgress() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.progress = time.Now()
}

func (q *forwardQueue) lastProgress() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.progress
}

// queuedFrame is a frame that waits in a forwardQueue.
type queuedFrame struct {
	start  token.Token // of its range
	to     topology.Ordinal
	bytes  int64
	sender core.Sender // may be nil

	// send makes one attempt, which ends at until. It returns codeBusy only if the leader had no
	// memory for the frame.
	send func(until time.Time) resultCode
}

// whileWanted returns the context of a wait, which ends when the client of f gives up. ctx is that of
// its request.
func (f *queuedFrame) whileWanted(ctx context.Context) context.Context {
	if f.sender == nil {
		return ctx
	}
	return f.sender.Watch()
}

// forwardInTurn sends f once it fits into the window of its range. While the leader has no memory,
// f keeps its turn and is sent again. deadline is extended for both waits, and expires if the client
// gives up during one.
//
// It returns errNoTurn if it never sent f.
func (c *Coalescer) forwardInTurn(ctx context.Context, f queuedFrame, deadline *writeDeadline) error {
	q := c.pipeline(f.start).forwards
	weight := min(f.bytes, q.windowBytes)
	isQueued := !q.window.TryAcquire(weight)
	if isQueued {
		waiting, cancel := context.WithDeadline(f.whileWanted(ctx), deadline.latest)
		defer cancel()
		if err := q.window.Acquire(waiting, weight); err != nil {
			deadline.expire()
			return errNoTurn
		}
		deadline.extend(q.lastProgress().Add(c.cfg.ProduceTimeout))
	}
	defer q.window.Release(weight)
	if isQueued && !c.maySend(f, deadline.at) {
		return errNoTurn
	}

	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		code := f.send(attemptDeadline(deadline.at))
		if code <= codeDuplicate || code == codeBusy {
			q.recordProgress()
		}
		if code != codeBusy {
			return nil
		}
		deadline.extend(time.Now().Add(c.cfg.ProduceTimeout))
		if !wait.Sleep(f.whileWanted(ctx), delay) {
			deadline.expire()
		}
		if !c.maySend(f, deadline.at) {
			return nil
		}
		c.metrics.retried.Inc()
	}
}

// maySend reports whether a frame that has waited still has time, and the same leader.
func (c *Coalescer) maySend(f queuedFrame, deadline time.Time) bool {
	route, ok := c.cfg.Router.Route(f.start)
	return ok && route.Generation.Leader == f.to && time.Now().Before(deadline)
}
