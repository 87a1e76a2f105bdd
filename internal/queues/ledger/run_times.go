package ledger

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// runHalfLife is how long a queue remembers its longest run in full.
const runHalfLife = 7 * 24 * time.Hour

// longestRun is how long a queue's jobs can take and still succeed. The lag monitor compares running jobs
// with it. It is stored, because a new leader sees the short jobs end first, and would take the long ones for hung.
type longestRun struct {
	Seconds int64 `json:"seconds"` // rounded up, so that short jobs never change it; 0 if unknown
	At      int64 `json:"at"`      // Unix ms of the last change
}

// noteRun takes the run time of a job that is being acknowledged. Only an ack halves an old value, so an
// idle queue keeps it.
func (q *Queue) noteRun(e *entry) {
	if e.Started == 0 {
		return
	}
	o := &q.outcomes
	seconds := max(0, q.m.now-e.Started)/1000 + 1
	isOld := q.m.now-o.longestRun.At > runHalfLife.Milliseconds()
	if seconds > o.longestRun.Seconds || isOld {
		o.longestRun = longestRun{Seconds: max(seconds, o.longestRun.Seconds/2), At: q.m.now}
		o.longestRunChanged = true
	}
}

// oldestLease returns the job that has been running longest, or nil.
func (q *Queue) oldestLease() *topology.OldestLease {
	var oldest *entry
	for _, e := range q.entries.active {
		isTimed := e.isRunning() && e.Started != 0
		if isTimed && (oldest == nil || e.startedBefore(oldest)) {
			oldest = e
		}
	}
	if oldest == nil {
		return nil
	}
	return &topology.OldestLease{
		Offset:    oldest.offset,
		Worker:    oldest.Worker,
		Seconds:   float64(max(0, q.m.now-oldest.Started)) / 1000,
		BlocksKey: q.blocksKey(oldest),
	}
}

func (e *entry) startedBefore(other *entry) bool {
	if e.Started != other.Started {
		return e.Started < other.Started
	}
	return e.offset < other.offset
}

// blocksKey reports whether a later job of its key is due, and waits for a running job.
func (q *Queue) blocksKey(e *entry) bool {
	if !q.KeepsKeyOrder() {
		return false
	}
	batch := q.batchOf(e.orderKey())
	if len(batch) == 0 {
		return false
	}
	last := batch[len(batch)-1]
	if last.State == ready {
		return true
	}
	if q.survey.to < q.next { // their due times are not known yet
		return last.Behind > 0
	}
	withoutEntry := q.survey.byKey[e.orderKey()]
	return len(withoutEntry) > 0 && withoutEntry[0].since() <= q.m.now
}
