//go:build integration

package sim

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TestPlacementSeeds mixes scaling, zone loss and zone changes with all other faults (R5-R7).
func TestPlacementSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	runSeeds(t, 3, placementRun)
}

var placementRun = Config{Most: 7, Zones: 3, Partitions: []int{12}}

func zoneName(i int) string { return fmt.Sprint("z", i) }

// placement returns the placement that the cluster must reach.
func (s *Sim) placement() *placement.Placement {
	if s.target == nil {
		zones := make(placement.Zones, s.size)
		for o := range zones {
			zones[o] = s.brokers[o].zone
		}
		s.target = placement.New(zones)
	}
	return s.target
}

// pieces cuts the ring wherever a range may start during the run.
func (s *Sim) pieces() []token.Range {
	if s.cfg.Most > 3 {
		return token.Ranges(topology.DefaultPartitions(s.cfg.Most))
	}
	return token.Ranges(s.cfg.Most)
}

// loseZone cuts the power of a zone and returns its brokers.
func (s *Sim) loseZone(zone string) []*broker {
	s.tracef(nil, "ZONE %q LOST", zone)
	lost := slices.DeleteFunc(s.here(), func(b *broker) bool { return b.zone != zone })
	for _, b := range lost {
		b.crash(true)
	}
	return lost
}

// moveTo stops a broker and gives it another zone.
func (b *broker) moveTo(zone string) {
	b.crash(false)
	b.s.tracef(b, "MOVES TO ZONE %q", zone)
	b.zone, b.s.target = zone, nil
}

// zoneFault takes down b's zone, or restarts b in another zone or in none.
func (s *Sim) zoneFault(b *broker, down time.Duration) {
	if s.chance(0.3) {
		b.moveTo([]string{"", zoneName(0), zoneName(1), zoneName(s.cfg.Zones)}[s.rng.IntN(4)])
		b.comeBack(down)
		return
	}
	for _, lost := range s.loseZone(b.zone) {
		lost.comeBack(down)
	}
}

func TestR6ZoneLossAfterScaling(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	script(t, 1, Config{Most: 6, Zones: 3, Partitions: []int{24}}, func(s *Sim) {
		s.ready()
		for round, n := range []int{4, 6, 5} {
			s.resize(n)
			s.ring(time.Minute)
			lost := s.loseZone(zoneName(round))
			for p := range 24 {
				s.write(token.At(24, p), 10*time.Second)
			}
			for _, b := range lost {
				b.start()
			}
		}
	})
}

// Broker 0 has an empty disk and has never met broker 5. The others restart and have to remember
// its zone. A broker that did not know it would compute other ranges.
func TestR7ZoneOfABrokerThatIsDown(t *testing.T) {
	t.Parallel()
	script(t, 1, Config{Brokers: 6, Zones: 3}, func(s *Sim) {
		s.ready()
		s.wait(2 * time.Second)
		for _, b := range s.brokers {
			b.crash(false)
		}
		s.brokers[0].loseDisk()
		for _, b := range s.brokers[:5] {
			b.start()
		}
		s.until("broker 0 knows the zone of broker 5", 5*time.Second, func() bool {
			return s.brokers[0].owner.machine.Zones()[5] == zoneName(2)
		})
		s.brokers[5].moveTo(zoneName(0))
		s.brokers[5].start()
		s.ring(time.Minute)
	})
}

// O13: after genesis, a failover and growth, an idle broker sends digests at a fixed rate and
// replicates with a bounded number of peers.
func TestIdleTrafficIsBounded(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	n := 8
	if os.Getenv("SKEIN_SOAK") == "1" {
		n = 100
	}
	script(t, 1, Config{Brokers: n, Most: n + 1, Zones: 3}, func(s *Sim) {
		s.ready()
		s.brokers[1].crash(false)
		s.write(s.natural(1), 10*time.Second)
		s.brokers[1].start()
		s.resize(n + 1)
		s.awaitRing(time.Minute)
		s.wait(3 * time.Second)

		const idleSeconds = 4
		digests, peers := 0, make([][]topology.Ordinal, n+1)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool {
			if _, ok := msg.(topology.Digest); ok {
				digests++
			} else if dataFrame(msg) && !slices.Contains(peers[from], to) {
				peers[from] = append(peers[from], to)
			}
			return true
		}
		s.wait(idleSeconds * time.Second)
		s.net.filter = nil
		// Two requests and two responses a second, and one more round for clock drift.
		s.expect(digests > 0 && digests <= 4*(idleSeconds+1)*(n+1), "%d digests", digests)
		for o, list := range peers {
			s.expect(len(list) > 0 && len(list) <= min(n-1, 32), "b%d replicates with %d peers", o, len(list))
		}
	})
}
