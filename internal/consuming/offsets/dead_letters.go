package offsets

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// MaxRetentionHold is how long a stuck dead letter may delay retention.
const MaxRetentionHold = 24 * time.Hour

// stuckLetter describes the failed attempts to write one dead letter.
type stuckLetter struct {
	first, LastAttempt time.Time
	Err                error
}

// PendingLetter is a dead letter that has not been written yet.
type PendingLetter struct {
	*Retry
	stuckLetter // zero before the first failure
}

// DeadLetters returns the due retries that isDead selects, least recently attempted first. isDead
// runs under the lock of the log.
func (w GroupLog) DeadLetters(now int64, isDead func(GroupLog, *Retry) (dead, undecided bool)) (letters []PendingLetter, undecided bool) {
	w.Log.mu.Lock()
	defer w.Log.mu.Unlock()
	rs := w.Log.retriesOf(w.Group)
	for offset, r := range rs.byOffset {
		if r.Done || r.Due > now && !w.Log.IsExpiring(r) {
			continue
		}
		dead, unknown := isDead(w, r)
		if dead {
			letters = append(letters, PendingLetter{r, rs.stuck[offset]})
		} else {
			delete(rs.stuck, offset) // maxDeliveries was raised
		}
		undecided = undecided || unknown
	}
	slices.SortFunc(letters, func(a, b PendingLetter) int {
		return cmp.Or(a.LastAttempt.Compare(b.LastAttempt), cmp.Compare(a.Offset, b.Offset))
	})
	return letters, undecided
}

// MarkStuck records a failed attempt to dead-letter r.
func (w GroupLog) MarkStuck(r *Retry, now time.Time, err error) {
	w.Log.mu.Lock()
	defer w.Log.mu.Unlock()
	if rs := w.Log.retries[w.Group]; rs != nil && rs.byOffset[r.Offset] == r {
		rs.stuck[r.Offset] = stuckLetter{first: cmp.Or(rs.stuck[r.Offset].first, now), LastAttempt: now, Err: err}
	}
}

// stuckLetters returns the number of stuck dead letters of group and the most recent error.
func (l *Log) stuckLetters(group string) (status topology.DeadLetterStatus) {
	l.mu.Lock()
	defer l.mu.Unlock()
	stuck := l.retriesOf(group).stuck
	var latest time.Time
	for _, letter := range stuck {
		if letter.LastAttempt.After(latest) {
			latest, status.DeadLetterError = letter.LastAttempt, letter.Err.Error()
		}
	}
	status.StuckDeadLetters = len(stuck)
	return status
}

// IsExpiring reports whether retention is waiting to remove the record of r. A newer retry is exempt,
// because the limit may have been raised since.
func (l *Log) IsExpiring(r *Retry) bool {
	return int64(r.Offset) < l.expiringBelow.Load() && r.FailedAt <= l.expiringAt.Load()
}

// ExpireBelow schedules the retries below start for dead-lettering, in the groups that have a
// delivery limit. It returns the offset up to which retention may remove records now.
func (s *Store) ExpireBelow(l *Log, start topology.Offset, now time.Time, hasLimit func(group string) bool) topology.Offset {
	allowed := start
	var groups []string
	l.mu.Lock()
	l.expiringBelow.Store(max(l.expiringBelow.Load(), int64(start)))
	l.expiringAt.Store(now.UnixMilli())
	for group, rs := range l.retries {
		if !hasLimit(group) {
			continue
		}
		groups = append(groups, group)
		for offset, r := range rs.byOffset {
			letter, stuck := rs.stuck[offset]
			hopeless := stuck && (errors.Is(letter.Err, topology.ErrDiskFull) || now.Sub(letter.first) > MaxRetentionHold)
			if !r.Done && !hopeless {
				allowed = min(allowed, offset)
			}
		}
	}
	l.mu.Unlock()
	for _, group := range groups {
		s.Reschedule(GroupLog{Log: l, Group: group}, now.UnixMilli())
	}
	return allowed
}
