package offsets

import "github.com/skeinmq/skein/internal/core/topology"

// Failures describes how a group's records have fared on a partition. A nacked record does not hold
// back the committed offset, so lag alone would not show a group in which everything fails. The counts
// are not stored: a new leader starts from the pending retries.
type Failures struct {
	DeadLetters int64 // written under this leader
	Streak      int64 // records that have failed since one last succeeded
	First, Last int64 // times of the failures in the streak, Unix ms

	// A member has reported that it is blocked below blockedEnd. That counts until blockedUntil, in Unix ms.
	blockedEnd   topology.Offset
	blockedUntil int64
	// blockedOnRetry means that the report is about a redelivery, which lies below the committed offset.
	blockedOnRetry bool
	// RetriedInPlace means that the record of that report keeps failing, and is not merely slow.
	RetriedInPlace bool
}

// IsBlocked reports whether a member fails on a record or is stuck in one, given the group's
// committed offset and its number of pending retries.
func (f *Failures) IsBlocked(committed topology.Offset, retries int, now int64) bool {
	if now >= f.blockedUntil {
		return false
	}
	if f.blockedOnRetry {
		return retries > 0
	}
	return committed < f.blockedEnd
}

// MarkBlocked records a member's report. It ignores a group that has no offset here.
func (l *Log) MarkBlocked(group string, end topology.Offset, until int64, failing bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry, stored := l.getLocked(group)
	isPassed := end <= entry.Offset
	isOutdated := isPassed && !l.hasRetryBelow(group, end)
	if !stored || isOutdated { // an outdated report must not replace a current one
		return
	}
	if l.failuresOf(group) == nil {
		l.failures[group] = &Failures{}
	}
	f := l.failures[group]
	f.blockedEnd = end
	f.blockedUntil = until
	f.blockedOnRetry = isPassed
	f.RetriedInPlace = failing
}

// hasRetryBelow reports whether a record below end awaits its redelivery. The caller holds mu.
func (l *Log) hasRetryBelow(group string, end topology.Offset) bool {
	for offset, r := range l.retriesOf(group).byOffset {
		if offset < end && !r.Done {
			return true
		}
	}
	return false
}

// failuresOf returns the counts of group, or nil if it has had no retries. The caller holds mu.
func (l *Log) failuresOf(group string) *Failures {
	f, rs := l.failures[group], l.retries[group]
	if f != nil || rs == nil {
		return f
	}
	f = &Failures{}
	l.failures[group] = f
	// The streak ends at the newest record, and begins after the last one that needs no retry.
	committed, _ := l.getLocked(group)
	newest := committed.Offset
	if rs.byOffset[newest] == nil {
		newest--
	}
	for offset := newest; rs.byOffset[offset] != nil; offset-- {
		if r := rs.byOffset[offset]; !r.Done && r.Deliveries > 0 {
			f.add(r.FailedAt, true)
		}
	}
	return f
}

// add counts a failure. Further failures of a record only extend the streak in time.
func (f *Failures) add(at int64, isNew bool) {
	if f.Streak == 0 || at < f.First {
		f.First = at
	}
	if f.Last = max(f.Last, at); isNew || f.Streak == 0 {
		f.Streak++
	}
}

// Failures returns the counts of group.
func (l *Log) Failures(group string) Failures {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.failuresOf(group); f != nil {
		return *f
	}
	return Failures{}
}

// CountFailure counts a failed delivery. Call it before the record's retry is set.
func (l *Log) CountFailure(group string, offset topology.Offset, at int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failuresOf(group) == nil {
		l.failures[group] = &Failures{}
	}
	old := l.retriesOf(group).byOffset[offset]
	f := l.failures[group]
	f.add(at, old == nil || old.FailedAt < f.First)
}

// CountSuccess ends the streak of failures.
func (l *Log) CountSuccess(group string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.failuresOf(group); f != nil {
		*f = Failures{DeadLetters: f.DeadLetters}
	}
}

// CountDeadLetter counts a dead letter. Call it before the record's retry is settled.
func (l *Log) CountDeadLetter(group string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.failuresOf(group); f != nil {
		f.DeadLetters++
	}
}
