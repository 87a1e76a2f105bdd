//go:build integration

package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// TestP21RetentionSeeds applies age and size limits under all faults, while repair is held back.
func TestP21RetentionSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	runSeeds(t, 20, stormWithRetention(0))
}

// TestP21RetentionScaleSeeds also changes the number of brokers, so that former replicas hold gaps.
func TestP21RetentionScaleSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	runSeeds(t, 12, stormWithRetention(6))
}

// fewBatches is a backlog beyond which a returning follower gets a gap instead of catching up (P3).
const fewBatches = 300 // bytes

func stormWithRetention(mostBrokers int) Config {
	return Config{
		Retention: true, MaxBacklog: fewBatches, Most: mostBrokers,
		Partitions: []int{3, 3, 3}, Faulty: 20 * time.Second, Script: retentionStorm,
	}
}

// retentionStorm writes bursts to mostly idle logs, because only those end in a gap.
func retentionStorm(s *Sim) {
	for i := range s.topics {
		byAge, bySize := i%3 != 1, i%3 != 0
		if byAge {
			s.topics[i].policy.RetentionAge = s.between(4*time.Second, 30*time.Second).Truncate(time.Millisecond)
		}
		if bySize {
			s.topics[i].policy.RetentionBytes = 300 + s.rng.Int64N(3000)
		}
	}
	s.repairHeld = true
	s.repeatUntilCalm(300*time.Millisecond, func() { s.burst(s.anyLog(), 1+s.rng.IntN(12)) })
	s.repeatUntilCalm(2*time.Second, s.abandonWrites)
	s.repeatUntilCalm(8*time.Second, func() { s.repairHeld = s.chance(0.8) })
	s.storm()

	s.heal()
	s.repairHeld = true
	s.until("the bursts are written", time.Minute, func() bool { return s.steps%64 == 0 && s.revivedAndIdle() })
	s.awaitLimits(30 * time.Second)
	s.repairHeld = false
}

func (s *Sim) repeatUntilCalm(about time.Duration, do func()) {
	s.after(s.between(0, 2*about), func() {
		if !s.calm {
			do()
			s.repeatUntilCalm(about, do)
		}
	})
}

func (s *Sim) anyLog() topology.LogID {
	t := s.topics[s.rng.IntN(len(s.topics))]
	return topology.LogID{Topic: t.id, Partition: topology.Partition(s.rng.IntN(t.partitions))}
}

// burst starts writers that each send one record until it is acknowledged.
func (s *Sim) burst(log topology.LogID, records int) {
	for range records {
		s.newWriter(log, nil).next()
	}
}

func (s *Sim) newWriter(log topology.LogID, at *broker) *writer {
	w := &writer{s: s, name: fmt.Sprintf("x%d", len(s.writers)), log: log, tok: s.tokenOf(log), once: true, at: at}
	s.writers = append(s.writers, w)
	return w
}

// abandonWrites cuts a leader off and sends it records that nobody retries. It must truncate them.
func (s *Sim) abandonWrites() {
	log := s.anyLog()
	leader := s.leaderOf(s.tokenOf(log))
	if leader == nil || s.chance(0.5) {
		return
	}
	s.alone(leader, true)
	s.after(s.between(time.Second, 4*time.Second), func() { s.alone(leader, false) })
	for range 1 + s.rng.IntN(8) {
		w := s.newWriter(log, leader)
		w.next()
		w.stop = true
	}
}

// revivedAndIdle starts the brokers that are down, and reports whether all writers have finished.
func (s *Sim) revivedAndIdle() bool {
	for _, b := range s.brokers {
		b.revive()
	}
	return !slices.ContainsFunc(s.writers, func(w *writer) bool { return !w.stop })
}

// copyingLeader returns the natural leader of the first partition once it leads again. It was down
// while write ran, and lacks those records.
func (s *Sim) copyingLeader(write func(at token.Token)) *broker {
	at := s.natural(1)
	leader := s.brokers[1]
	s.repairHeld = true
	leader.crash(false)
	s.takenOver(at, leader)
	write(at)
	leader.start()
	s.until("the failback", time.Minute, func() bool { return leader.leads(at) })
	log, _ := s.logAt(at)
	end := s.brokers[0].store.Info(log).End
	s.expect(len(leader.store.Gaps(log, end)) > 0, "the leader has caught up")
	return leader
}

// The leader's copy ends in a gap, after it has truncated a write. Only the record before that gap expires.
func TestP21RecordsInATrailingGapDoNotExpire(t *testing.T) {
	t.Parallel()
	script(t, 2, Config{Retention: true, MaxBacklog: fewBatches}, func(s *Sim) {
		const age = 90 * time.Second
		s.topics[0].policy.RetentionAge = age
		s.ready()
		at := s.natural(1)
		log, _ := s.logAt(at)
		s.write(at, 10*time.Second)
		expires := s.now + age
		s.wait(time.Second)
		leader := s.copyingLeader(func(at token.Token) {
			s.wait(30 * time.Second)
			for range 30 {
				s.write(at, 10*time.Second)
			}
		})
		s.wait(time.Second)
		s.alone(leader, true)
		s.beginAt(leader, at)
		s.takenOver(at, leader)
		s.alone(leader, false)
		s.until("the second failback", 55*time.Second, func() bool { return s.latest(at).Leader == leader.ordinal && leader.leads(at) })
		s.wait(expires + 3*time.Second - s.now)

		gaps := leader.store.Gaps(log, 0)
		for _, b := range s.brokers {
			start := b.store.Info(log).Start
			s.expect(start == 1, "b%d starts at %d", b.ordinal, start)
		}
		s.expect(slices.Equal(gaps, []data.OffsetRange{{From: 1, To: 31}}), "the leader lacks %v", gaps)
		s.repairHeld = false
	})
}

// A size limit applies at once, wherever the leader's gap lies.
func TestP21LimitsApplyDuringACopy(t *testing.T) {
	t.Parallel()
	for name, records := range map[string]struct{ before, after int }{
		"start": {0, 5}, "middle": {5, 5}, "end": {5, 0}, "all": {0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			script(t, 1, Config{Retention: true, MaxBacklog: fewBatches}, func(s *Sim) {
				s.ready()
				at := s.natural(1)
				write := func(n int) {
					for range n {
						s.write(at, 10*time.Second)
					}
				}
				write(records.before)
				s.copyingLeader(func(token.Token) { write(60) })
				write(records.after)
				s.topics[0].policy.RetentionBytes = 1500
				s.awaitLimits(3 * time.Second)
				s.repairHeld = false
			})
		})
	}
}
