//go:build integration

package sim

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// P3: a follower that returns with a large backlog joins the quorum without receiving it, whether the
// other follower fails before or after its return. A small backlog is sent within the generation.
func TestP3BacklogGoesToRepair(t *testing.T) {
	t.Parallel()
	for _, needed := range []bool{false, true} {
		script(t, 3, Config{MaxBacklog: 1000, Window: 16 << 20}, func(s *Sim) {
			s.ready()
			s.wait(4 * time.Second)
			at := s.natural(0)
			log, _ := s.logAt(at)
			other, absent := s.brokers[1], s.brokers[2]
			miss := func(records int) (end topology.Offset) {
				absent.crash(false)
				s.wait(6 * time.Second)
				for range records {
					end = s.write(at, 5*time.Second) + 1
				}
				return end
			}
			before := s.latest(at)
			s.repairHeld = true

			end := miss(2)
			absent.start()
			s.until("a small backlog is sent", 10*time.Second, func() bool { return absent.store.Info(log).End == end })
			s.wait(time.Second)
			s.expect(s.latest(at).Version == before.Version, "a small backlog caused an election")

			end = miss(40)
			if needed {
				other.crash(false)
			}
			absent.start()
			if !needed {
				s.until("a new generation opens", 5*time.Second, func() bool { return s.latest(at).Reason == "catch-up" })
				s.wait(10 * time.Second)
				g := s.latest(at)
				s.expect(g.Leader == before.Leader && g.Version == before.Version+1, "b%d leads version %d", g.Leader, g.Version)
				s.expect(len(absent.store.Gaps(log, end)) > 0, "the backlog was sent regardless of the rate")
				other.crash(false)
			}
			s.write(at, 5*time.Second)

			other.start()
			s.repairHeld = false
			s.until("the backlog is copied", 10*time.Second, func() bool { return len(absent.store.Gaps(log, end)) == 0 })
		})
	}
}

// P3: under random faults, nearly every return of a follower ends a generation.
func TestP3BacklogSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	runSeeds(t, 20, Config{MaxBacklog: 200})
}
