//go:build integration

package sim

import (
	"testing"
	"time"
)

func TestO13HistoryWaitsForAbsentReplicas(t *testing.T) {
	t.Parallel()
	script(t, 2, Config{History: 2, PagedFrom: 1}, func(s *Sim) {
		s.ready()
		at, leader, absent := s.natural(0), s.brokers[0], s.brokers[2]
		s.write(at, time.Second)
		absent.crash(true)
		const restarts = 20
		for range restarts {
			leader = s.brokers[s.latest(at).Leader]
			leader.crash(false)
			leader.start()
			s.write(at, 10*time.Second)
		}
		history := func(b *broker) int { return len(b.owner.machine.Decisions()) }
		s.wait(3 * time.Second)
		s.expect(history(leader) > restarts, "decisions that a replica needs were pruned")
		absent.start()
		// Genesis remains, and for each range a fold and the two latest decisions.
		s.until("the history is pruned", 30*time.Second, func() bool {
			return max(history(s.brokers[0]), history(s.brokers[1]), history(absent)) <= 1+3*3
		})
		absent.loseDisk() // it must rejoin from the pruned history
		absent.start()
	})
}
