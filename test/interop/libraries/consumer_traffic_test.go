//go:build cluster

package libraries

import (
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// These scenarios measure progress in calls instead of seconds, so that a busy machine does not fail them.

// Other partitions continue while a call hangs, whether they stay with its member or move.
func hungCallInRebalance(s *groupScene) {
	released := make(chan struct{})
	s.intercept = func(partition, offset int) bool {
		if partition == 0 && offset == 1 {
			select {
			case <-released:
			case <-s.Context().Done():
			}
		}
		return true
	}
	first := s.join()
	s.await("the call hangs", func() bool { return s.running[0] && s.next[0] == 1 })
	second := s.join()

	s.mu.Lock()
	s.draining = true
	s.mu.Unlock()
	for range 3 {
		s.produce(2)
		s.await("the other partitions catch up", func() bool { return slices.Min(s.next[1:]) == s.end })
	}
	close(released)
	s.finish(first, second)
}

func manyPartitions(s *groupScene) {
	m := s.join()
	for range 2 {
		s.awaitRound(m, 5*s.partitions)
	}
	s.stopInBacklog(m)
}

// The backlog is more than a member prefetches, and would take hours.
func backlogBesideQuietTopic(s *groupScene) {
	s.quietTopic = s.name + ".quiet"
	s.broker().CreateTopic(s.T, s.quietTopic, 1, "")
	m := s.join()
	s.await("the member is busy", func() bool { return m.calls > 40 })
	for written := 1; written <= 2; written++ {
		s.produceTo(s.quietTopic, 0, 1)
		s.awaitWithinCalls(m, 300, "the quiet topic has a turn", func() bool { return s.quiet == written })
	}
	s.awaitRound(m, 300)
	s.stopInBacklog(m)
}

// Each partition in turn gets a burst, and then the others get single records.
func unevenTraffic(s *groupScene) {
	const burst = 200
	m := s.join()
	s.await("the member is idle", func() bool { return slices.Min(s.next) == s.end })
	ends := slices.Repeat([]int{s.end}, s.partitions)
	add := func(partition, n int) {
		s.produceTo(s.name, partition, n)
		ends[partition] += n
	}

	for hot := range s.partitions - 1 {
		add(hot, burst)
		s.await("the burst has begun", func() bool { return s.next[hot] > ends[hot]-burst })
		for cold := hot + 1; cold < s.partitions; cold++ {
			add(cold, 1)
		}
		s.awaitWithinCalls(m, burst*3/4, "single records overtake a burst", func() bool {
			return slices.Equal(s.next[hot+1:], ends[hot+1:])
		})
	}

	s.end = slices.Max(ends) + 1
	for p, end := range ends {
		add(p, s.end-end)
	}
	s.finish(m)
}

// A call takes as long as several records need to arrive, whatever its size. The member keeps up only if
// its batches grow.
func costPerCall(s *groupScene) {
	const rounds = 40
	const cost = 4 // rounds, each of which adds one record to each partition
	var round atomic.Int32
	round.Store(rounds) // the first calls are free
	s.batches = true
	s.intercept = func(int, int) bool {
		until := min(round.Load()+cost, rounds)
		for round.Load() < until && s.Context().Err() == nil {
			time.Sleep(5 * time.Millisecond)
		}
		return true
	}
	m := s.join()
	s.await("the member is idle", func() bool { return slices.Min(s.next) == s.end })

	for i := range int32(rounds) {
		round.Store(i)
		s.produce(1)
		time.Sleep(50 * time.Millisecond) // so that each arrives in a response of its own
	}
	round.Store(rounds)
	s.finish(m)

	records := rounds * s.partitions
	s.Logf("%s: %d calls for %d records", s.name, m.calls, records)
	if m.calls > records/2 {
		s.Errorf("%s: the batches did not grow", s.name)
	}
}

// awaitWithinCalls is await for a condition that must hold before the member has made limit more calls.
func (s *groupScene) awaitWithinCalls(m *groupMember, limit int, what string, ok func() bool) {
	s.Helper()
	s.mu.Lock()
	before := m.calls
	s.mu.Unlock()
	var met bool
	var calls int
	s.await(what, func() bool {
		met = ok()
		calls = m.calls - before
		return met || calls > limit
	})
	if !met {
		s.Fatalf("%s: not within %d calls: %s", s.name, limit, what)
	}
	s.Logf("%s: %s after %d calls", s.name, what, calls)
}

// awaitRound requires that every partition advances within limit calls.
func (s *groupScene) awaitRound(m *groupMember, limit int) {
	s.Helper()
	s.mu.Lock()
	before := slices.Clone(s.next)
	s.mu.Unlock()
	s.awaitWithinCalls(m, limit, "every partition has a turn", func() bool {
		for p := range before {
			if s.next[p] == before[p] {
				return false
			}
		}
		return true
	})
}

// stopInBacklog stops the only member, which must have committed exactly the records that it handled.
func (s *groupScene) stopInBacklog(m *groupMember) {
	s.Helper()
	m.stop(s.T, syscall.SIGTERM)
	_, committed := s.describe()

	s.mu.Lock()
	defer s.mu.Unlock()
	handled := s.quiet
	for _, next := range s.next {
		handled += next
	}
	if committed != handled || s.repeats > 0 {
		s.Errorf("%s: %d records were handled, %d repeated and %d committed", s.name, handled, s.repeats, committed)
	}
}
