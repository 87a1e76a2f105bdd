package ledger

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	maxWriting  = 16 // letters of a queue at once
	letterRetry = time.Second
)

// Letter is the journal.Effect that writes a dead letter. Its driver reports failure in Err, because a
// later attempt must use the queue's later settings.
type Letter struct {
	Queue      *topology.Queue
	Offset     topology.Offset
	Deliveries int
	Reason     string
	FailedAt   int64 // Unix ms; the same in every attempt

	Err error
}

// letters tracks the dead entries of a queue.
type letters struct {
	queued  []*entry // not being written
	writing int
	blocked bool   // until Machine.retryLetters
	err     string // of the last attempt
}

// startLetters writes the next dead letters, once their entries are stored as dead.
func (q *Queue) startLetters() {
	for l := &q.letters; len(l.queued) > 0 && l.writing < maxWriting && !l.blocked; l.writing++ {
		q.flush()
		e := l.queued[0]
		l.queued[0], l.queued = nil, l.queued[1:]
		call := &Letter{Queue: &q.Queue, Offset: e.offset, Deliveries: int(e.Deliveries), Reason: e.Reason, FailedAt: e.Due}
		q.m.log.Send(call, func(now time.Time) {
			if q.m.Queue(now, q.Name) != q {
				return // it was reset or deleted
			}
			if l.writing, l.err = l.writing-1, ""; call.Err == nil {
				q.settle(e)
			} else {
				l.queued, l.blocked, l.err = append(l.queued, e), true, call.Err.Error()
				if q.m.retryLetters.IsZero() {
					q.m.retryLetters = now.Add(letterRetry)
				}
			}
			q.commit()
		})
	}
}

// CountResolved notes that the letters of n dead jobs were retried or discarded. It needs Level6.
func (q *Queue) CountResolved(n int64) {
	q.flush()
	q.outcomes.totals.Resolved = min(q.outcomes.totals.Resolved+n, q.outcomes.totals.Dead)
	q.write(record{From: q.next, State: q.state(nil)})
}
