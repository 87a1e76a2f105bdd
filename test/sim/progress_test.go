//go:build integration

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// recoveryTime is how soon after an impairment begins the cluster must work around it.
const recoveryTime = 10 * time.Second

// leaseHandover is how long after a decision the new leader may lack the lease (P8). It waits out the
// old leader's lease of one second, plus a tenth for clock drift. The margin is two heartbeats.
const leaseHandover = 1100*time.Millisecond + 2*100*time.Millisecond

// loadingTime is how long a new leader may be short of CPU time.
const loadingTime = 15 * time.Second

// quietCluster configures a story whose only faults are its own.
func quietCluster(brokers int, story func(*Sim)) Config {
	return Config{
		Brokers: brokers, Partitions: []int{24}, Window: 16 << 20, SegmentBytes: 1 << 20,
		Loss: 1e-9, Slow: 20 * time.Millisecond,
		Script: func(s *Sim) {
			s.ready()
			s.wait(4 * time.Second)
			story(s)
		},
	}
}

// O22: while one broker is impaired, every range works at full speed under another leader, no healthy
// leader is deposed, and the broker is named. Afterwards it leads again.
func TestO22ProgressSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, cause := range topology.ImpairmentCauses {
		for _, brokers := range []int{3, 5} {
			t.Run(fmt.Sprintf("%s/brokers=%d", cause, brokers), func(t *testing.T) {
				runSeeds(t, 1, quietCluster(brokers, func(s *Sim) { s.outlastImpairment(cause) }))
			})
		}
	}
}

// In these runs, packet loss makes the verdict lapse for a moment. That must not delay the failback.
func TestO22LapsedVerdictIsNoRelapse(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, seed := range []uint64{1798838962000192, 1798838962000262} {
		cfg := quietCluster(3, func(s *Sim) { s.outlastImpairment(topology.CauseNetwork) })
		if err := attemptSeed(seed, cfg); err != nil {
			t.Error(err)
		}
	}
}

func (s *Sim) outlastImpairment(cause topology.ImpairmentCause) {
	const duration = time.Minute
	if cause == topology.CauseCPU {
		s.wait(loadingTime)
	}
	sick := s.brokers[s.rng.IntN(s.size)]
	before := s.check.openGenerations()
	began := s.now
	sick.impair(cause, duration)
	for _, g := range before {
		s.begin(g.Start) // some writes are in flight when their range moves
	}
	s.wait(recoveryTime)

	for s.now < began+duration-2*time.Second {
		s.expect(s.names(sick, cause), "b%d is not reported as %s", sick.ordinal, cause)
		s.expectHealthyBut(sick)
		for _, g := range before {
			now := s.latest(g.Start)
			s.expect(now.Leader != sick.ordinal, "the impaired broker leads %s", s.genName(now.ID()))
			s.expect(g.Leader == sick.ordinal || now.Version == g.Version, "the healthy leader of %s was deposed", s.genName(g.ID()))
			s.expectServed(g.Start)
		}
		s.wait(2 * time.Second)
	}

	s.wait(30 * time.Second)
	s.expectHealthyBut(nil)
	for _, g := range before {
		s.expect(s.brokers[g.Leader].leads(g.Start), "b%d has not returned:%s", g.Leader, s.leadership(g.Start))
	}
}

// names reports whether the status would show a broker with that cause, or as unreachable.
func (s *Sim) names(sick *broker, cause topology.ImpairmentCause) bool {
	for _, b := range s.here() {
		unreachable := cause == topology.CauseNetwork && b != sick && !b.peers[sick.ordinal].up
		if unreachable || b.health.assessment.Impaired[sick.ordinal].Cause == cause {
			return true
		}
	}
	return false
}

// expectHealthyBut fails if a broker other than sick, which may be nil, is reported as impaired.
func (s *Sim) expectHealthyBut(sick *broker) {
	for _, b := range s.here() {
		for _, other := range s.here() {
			found, impaired := b.health.assessment.Impaired[other.ordinal]
			s.expect(!impaired || other == sick, "b%d reports b%d as %v", b.ordinal, other.ordinal, found)
		}
	}
}

// expectServed requires that a range's leader promptly commits a record, and may deliver it to groups
// and queues. Only the delivery may wait for the lease of an earlier leader.
func (s *Sim) expectServed(at token.Token) {
	_, at = s.logAt(at)
	g := s.latest(at)
	leader := s.brokers[g.Leader]
	w := s.beginAt(leader, at)
	s.until("a write to "+s.genName(g.ID()), 100*time.Millisecond, func() bool { return w.acks > 0 })
	s.expect(leader.store.HighWatermark(w.log) > w.last, "the record at %d of %s is not committed", w.last, s.logName(w.log))
	hasLease := func() bool {
		for _, state := range leader.replica.core.Generations(leader.now()) {
			if state.Gen == g.ID() {
				return state.Lease
			}
		}
		return false
	}
	if !hasLease() {
		s.until("the lease of "+s.genName(g.ID()), max(0, s.lastDecision+leaseHandover-s.now), hasLease)
	}
}

// O22: a fault that all brokers share moves no range, and writes continue as well as they can.
func TestO22SharedFaultSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	const duration = 30 * time.Second
	for name, impair := range map[string]func(*broker){
		"slow disks": func(b *broker) { b.syncDelay = 700 * time.Millisecond },
		"hung disks": func(b *broker) { b.impair(topology.CauseDiskStalled, 10*time.Second) },
		"little CPU": func(b *broker) {
			// A shortage builds up. A long pause without any warning is a failure like any other.
			b.throttle(300*time.Millisecond, 500*time.Millisecond, b.s.now+2*time.Second)
			b.s.after(2500*time.Millisecond, func() { b.throttle(100*time.Millisecond, 1100*time.Millisecond, b.s.now+duration) })
		},
	} {
		for _, brokers := range []int{1, 3, 5} {
			t.Run(fmt.Sprintf("%s/brokers=%d", name, brokers), func(t *testing.T) {
				runSeeds(t, 1, quietCluster(brokers, func(s *Sim) { s.shareFault(impair, duration) }))
			})
		}
	}
}

func (s *Sim) shareFault(impair func(*broker), duration time.Duration) {
	began := s.now
	leader := s.leaderOf(token.Min)
	for _, b := range s.brokers {
		impair(b)
	}
	var writers []*writer
	for s.now < began+duration {
		if s.now < began+duration/2 {
			w := s.beginAt(leader, token.Min)
			w.stop = false // it retries
			writers = append(writers, w)
		}
		s.wait(time.Second)
		s.expect(s.lastDecision < began, "a leader was replaced")
		for _, b := range s.brokers {
			s.expect(!b.withdrawn(), "b%d has withdrawn", b.ordinal)
		}
	}
	for _, w := range writers {
		s.expect(w.acks > 0, "the write of %s was not acknowledged", w.name)
	}
}

// O22: a shortage of CPU time that follows the leader of a range does not keep moving it.
func TestO22LoadFollowsTheLeaderSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, brokers := range []int{3, 5} {
		runSeeds(t, 1, quietCluster(brokers, func(s *Sim) {
			s.wait(loadingTime)
			first := s.latest(token.Min).Version
			for end := s.now + 90*time.Second; s.now < end; {
				pause := s.between(100*time.Millisecond, 700*time.Millisecond)
				s.brokers[s.latest(token.Min).Leader].pause(pause)
				s.wait(pause + 30*time.Millisecond)
			}
			elections := s.latest(token.Min).Version - first
			s.expect(elections <= 3, "%d elections:%s", elections, s.leadership(token.Min))
		}))
	}
}

// O22: a broker whose disk hangs for a part of every ten seconds loses its ranges for good.
func TestO22IntermittentHangSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, hang := range []time.Duration{3 * time.Second, 4 * time.Second} {
		runSeeds(t, 1, quietCluster(3, func(s *Sim) {
			sick := s.leaderOf(token.Min)
			s.write(token.Min, time.Second) // the followers learn the topic
			settled := s.now + 30*time.Second
			for range 6 {
				sick.impair(topology.CauseDiskStalled, hang)
				s.wait(time.Second)
				if s.now > settled {
					s.expect(!sick.leads(token.Min), "b%d still leads", sick.ordinal)
					s.expect(s.names(sick, topology.CauseDiskSlow), "b%d is not reported", sick.ordinal)
					s.expectServed(token.Min)
				}
				s.wait(9 * time.Second)
			}
			s.expect(s.lastDecision < settled, "the range keeps moving:%s", s.leadership(token.Min))
			s.until("the broker leads again", 90*time.Second, func() bool { return sick.leads(token.Min) })
		}))
	}
}

// TestO22ImpairmentSeeds combines impairments with crashes, partitions and scaling.
func TestO22ImpairmentSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	faults := []kind{impairment, impairment, impairment, kill, powerCut, crashEffects, cutOneWay, isolate, goodbye, lostDisk}
	runSeeds(t, 20, Config{Most: 5, Kinds: faults, Faulty: 20 * time.Second, Every: 2 * time.Second, Think: 200 * time.Millisecond})
}
