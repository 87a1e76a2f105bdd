package ledger

import (
	"errors"
	"slices"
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
	Failure    *topology.Failure
	FailedAt   int64 // Unix ms; the same in every attempt

	Err error
}

// letters tracks the dead entries of a queue.
type letters struct {
	queued     []*entry // not being written
	writing    int
	blocked    bool   // until Machine.retryLetters
	err        string // of the last attempt
	lacksSpace bool   // that error is a full disk or backlog

	written chan struct{} // see LettersWritten; nil if nobody waits
}

func (l *letters) areInProgress() bool { return l.err == "" && l.writing > 0 }

// Deaths returns how many jobs of the queue have died.
func (q *Queue) Deaths() int64 { return q.outcomes.totals.Dead }

// LettersWritten returns a channel that is closed when no dead letter is being written, or one has failed. It
// returns nil if that is so already. The channel stays open if the queue is reset or changes its leader.
func (q *Queue) LettersWritten() <-chan struct{} {
	l := &q.letters
	if !l.areInProgress() {
		return nil
	}
	if l.written == nil {
		l.written = make(chan struct{})
	}
	return l.written
}

func (l *letters) notifyWritten() {
	if l.written != nil && !l.areInProgress() {
		close(l.written)
		l.written = nil
	}
}

// startLetters writes the next dead letters, once their entries are stored as dead.
func (q *Queue) startLetters() {
	for l := &q.letters; len(l.queued) > 0 && l.writing < maxWriting && !l.blocked; l.writing++ {
		mayWrite := q.advanceLetter()
		if !mayWrite {
			return
		}
		q.flush()
		e := l.queued[0]
		l.queued[0], l.queued = nil, l.queued[1:]
		call := &Letter{Queue: &q.Queue, Offset: e.offset, Deliveries: int(e.Deliveries), Reason: e.Reason, Failure: e.Failure, FailedAt: e.Due}
		q.m.log.Send(call, func(now time.Time) {
			if q.m.Queue(now, q.Name) != q {
				return // it was reset or deleted
			}
			l.writing--
			if call.Err == nil {
				l.err = ""
				l.lacksSpace = false
			}
			switch {
			case e.State != dead: // an operator has dropped the letter
			case call.Err == nil:
				q.settle(e)
			default:
				l.lacksSpace = errors.Is(call.Err, topology.ErrDiskFull)
				l.queued, l.blocked, l.err = append(l.queued, e), true, call.Err.Error()
				if q.m.retryLetters.IsZero() {
					q.m.retryLetters = now.Add(letterRetry)
				}
			}
			q.commit()
		})
	}
}

// dropBlockedLetters gives up on the letters of the jobs below end, if letters fail for lack of space.
// Their records would keep retention from freeing any.
func (q *Queue) dropBlockedLetters(end topology.Offset) {
	if !q.letters.lacksSpace {
		return
	}
	for _, e := range q.entries.sorted() {
		if e.State == dead && e.offset < end {
			q.dropLetter(e)
		}
	}
	q.letters.removeDropped()
}

// removeDropped follows calls of dropLetter.
func (l *letters) removeDropped() {
	l.queued = slices.DeleteFunc(l.queued, func(e *entry) bool { return e.State != dead })
	if len(l.queued) == 0 {
		l.err = ""
		l.lacksSpace = false
	}
}

// hasFailingLetter reports whether a job waits for its letter while letters fail.
func (q *Queue) hasFailingLetter(offset topology.Offset) bool {
	e := q.entries.active[offset]
	return e != nil && e.State == dead && q.letters.err != ""
}

// CountResolved notes that the letters of n dead jobs were retried or discarded.
func (q *Queue) CountResolved(n int64) {
	q.flush()
	q.outcomes.totals.Resolved = min(q.outcomes.totals.Resolved+n, q.outcomes.totals.Dead)
	q.write(record{From: q.next, State: q.state(nil)})
}
