package ledger

import (
	"strings"
	"time"
)

// An entry whose record is being downloaded waits for unreadableDelay. Each failed read doubles that, up to
// maxUnreadableDelay, because every postponement is a write and a lost record may never return.
const (
	unreadableDelay    = 500 * time.Millisecond
	maxUnreadableDelay = 30 * time.Second
)

// reasonUnreadable begins the reason of a job from a failed read until its next delivery.
const reasonUnreadable = "the broker cannot read the record"

// beforeEarlierReason separates reasonUnreadable from the reason of the job's last delivery.
const beforeEarlierReason = "; earlier: "

// postponeUnreadable makes a ready job wait, without counting a delivery.
func (q *Queue) postponeUnreadable(e *entry, hasFailed bool) {
	f := e.fields
	if !hasFailed {
		q.readyAfter(e, f, unreadableDelay)
		return
	}
	switch {
	case !strings.HasPrefix(f.Reason, reasonUnreadable):
		e.readFailures = 1
		f.Reason = strings.TrimSuffix(reasonUnreadable+beforeEarlierReason+f.Reason, beforeEarlierReason)
	case e.readFailures == 0: // parking or a failover has dropped the count
		q.readyAfter(e, f, maxUnreadableDelay)
		return
	case unreadableDelay<<e.readFailures < maxUnreadableDelay:
		e.readFailures++
	}
	q.readyAfter(e, f, min(unreadableDelay<<e.readFailures, maxUnreadableDelay))
}

// wasDelivered is isRetrying, except for a job that has failed only to be read.
func (f *fields) wasDelivered() bool {
	onlyReadsFailed := f.Deliveries == 0 && f.Reason == reasonUnreadable
	return f.isRetrying() && !onlyReadsFailed
}

// forgetUnreadable restores the reason that a job had before its record failed to be read.
func (f *fields) forgetUnreadable() {
	if rest, ok := strings.CutPrefix(f.Reason, reasonUnreadable); ok {
		f.Reason = strings.TrimPrefix(rest, beforeEarlierReason)
	}
}
