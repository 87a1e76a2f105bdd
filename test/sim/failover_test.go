package sim

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestO8SlowLeaderHandsOverAndBacksOff(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]func(*broker){
		"disk":    func(b *broker) { b.slowDisk = 3 * time.Second },
		"process": func(b *broker) { b.pause(700 * time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			script(t, 2, Config{Window: 16 << 20}, func(s *Sim) {
				s.ready()
				at, leader := s.natural(0), s.brokers[0]
				s.write(at, time.Second)
				began := s.now
				for s.latest(at).Leader == 0 {
					s.expect(s.now-began < 20*time.Second, "the slow leader did not hand over")
					slow(leader)
					s.beginAt(leader, at)
					s.wait(800 * time.Millisecond)
				}
				s.expect(s.now-began > 4*time.Second, "the leader handed over after only %v", s.now-began)
				leader.slowDisk = 0
				s.wait(20 * time.Second)
				s.expect(s.latest(at).Version == 2, "the leader changed again during the backoff: %+v", s.latest(at))
				s.until("the leader returns", 20*time.Second, func() bool { return leader.leads(at) })
			})
		})
	}
}

func TestO13HistoryWaitsForAbsentReplicas(t *testing.T) {
	t.Parallel()
	script(t, 2, Config{Level: topology.Level3, History: 2, PagedFrom: 1}, func(s *Sim) {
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
		s.until("the history is pruned", 30*time.Second, func() bool {
			return max(history(s.brokers[0]), history(s.brokers[1]), history(absent)) <= 1+3*2
		})
		absent.loseDisk() // it must rejoin from the pruned history
		absent.start()
	})
}
