package offsets

import (
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/base/wait"
)

// GroupLog is one group's part of an offsets log: its retries and its hold on one partition.
type GroupLog struct {
	Log   *Log
	Group string
}

// TakeDue returns the queues with newly due retries, and the next due time. Times are Unix ms.
func (s *Store) TakeDue(now int64) (due []GroupLog, next int64) {
	s.mu.Lock()
	logs := slices.Collect(maps.Keys(s.retrying))
	s.mu.Unlock()
	next = noRetry
	for _, l := range logs {
		l.mu.Lock()
		for group, rs := range l.retries {
			if rs.next <= now {
				rs.markNotified(now)
				due = append(due, GroupLog{Log: l, Group: group})
			}
			next = min(next, rs.next)
		}
		empty := len(l.retries) == 0 || l.retired != nil
		l.mu.Unlock()
		if empty {
			s.unwatch(l)
		}
	}
	return due, next
}

// watch adds l to the retry schedule and signals RetriesChanged. The caller holds mu.
func (s *Store) watch(l *Log) {
	s.retrying[l] = struct{}{}
	wait.Signal(s.retryKick)
}

// unwatch removes l from the retry schedule if it is retired or still has no retries.
func (s *Store) unwatch(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.retries) == 0 || l.retired != nil {
		delete(s.retrying, l)
	}
}

// RecheckRetries makes TakeDue return every queue again.
func (s *Store) RecheckRetries() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.retrying {
		l.mu.Lock()
		for _, rs := range l.retries {
			rs.next = 0
		}
		l.mu.Unlock()
		s.watch(l)
	}
}

// Reschedule makes TakeDue return w no later than at, in Unix ms.
func (s *Store) Reschedule(w GroupLog, at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Log.mu.Lock()
	rs := w.Log.retries[w.Group]
	if rs != nil {
		rs.next = min(rs.next, at)
	}
	gone := w.Log.retired != nil
	w.Log.mu.Unlock()
	if rs != nil && !gone {
		s.watch(w.Log)
	}
}

// RetriesChanged is signaled when a retry may be due earlier than TakeDue last reported.
func (s *Store) RetriesChanged() <-chan struct{} { return s.retryKick }

// PendingRetries counts the records that await redelivery on the partitions led here.
func (s *Store) PendingRetries() int { return s.sumRetries((*retries).waiting) }

// StuckLetters counts the dead letters whose last write failed on the partitions led here.
func (s *Store) StuckLetters() int {
	return s.sumRetries(func(rs *retries) int { return len(rs.stuck) })
}

// sumRetries adds up count over the retries of all groups on the partitions that this broker leads.
func (s *Store) sumRetries(count func(*retries) int) (n int) {
	s.mu.Lock()
	logs := slices.Collect(maps.Keys(s.retrying))
	s.mu.Unlock()
	for _, l := range logs {
		if !s.IsLed(l) {
			continue
		}
		l.mu.Lock()
		for _, rs := range l.retries {
			n += count(rs)
		}
		l.mu.Unlock()
	}
	return n
}
