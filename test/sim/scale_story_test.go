//go:build integration

package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// scale is a story that begins with brokers, and may have up to most.
func scale(t *testing.T, brokers, most int, story func(s *Sim)) {
	t.Helper()
	script(t, stories, Config{Brokers: brokers, Most: most, Partitions: []int{6}}, func(s *Sim) {
		s.ready()
		story(s)
	})
}

// ring waits until the ring is that of N.
func (s *Sim) ring(bound time.Duration) {
	if !s.run(bound, func() bool { return s.notRing() == "" }) {
		s.fail("the ring of %d brokers is not there within %s: %s", s.size, seconds(bound), s.notRing())
	}
}

// O9: a new broker leads its half and takes writes while nobody can copy anything to it.
func TestO9SplitCopiesNothing(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	scale(t, 3, 6, func(s *Sim) {
		for i := range 6 {
			s.write(s.natural(topology.Ordinal(i)), 2*time.Second) // the tokens, not the brokers
		}
		s.net.filter = func(_, _ topology.Ordinal, msg any) bool { _, copies := msg.(streaming); return !copies }
		s.resize(6)
		s.ring(10 * time.Second)
		for i := range 6 {
			at := s.natural(topology.Ordinal(i))
			s.expect(s.leaderOf(at).ordinal == topology.Ordinal(i), "range %d is led by another", i)
			s.expect(s.write(at, 2*time.Second) == 1, "the record does not follow the one before")
		}
		s.net.filter = nil
	})
}

// O9: a cluster of one broker grows to three.
func TestO9OneBrokerGrows(t *testing.T) {
	t.Parallel()
	scale(t, 1, 3, func(s *Sim) {
		at := s.natural(2)
		s.write(at, 2*time.Second)
		s.resize(3)
		s.ring(15 * time.Second)
		s.expect(s.write(at, 2*time.Second) == 1, "the record does not follow the one before")
		s.expect(s.leaderOf(at).ordinal == 2, "the new broker does not lead")
	})
}

// O10: brokers that are to leave go once all that they hold is elsewhere, and what was written with them is there.
func TestO10DecommissioningBrokersDrain(t *testing.T) {
	t.Parallel()
	scale(t, 6, 7, func(s *Sim) {
		for i := range 6 {
			s.write(s.natural(topology.Ordinal(i)), 2*time.Second)
		}
		s.resize(3)
		s.ring(15 * time.Second)
		s.awaitLeft(30 * time.Second)
		for i := range 6 {
			s.expect(s.write(s.natural(topology.Ordinal(i)), 2*time.Second) == 1, "the record does not follow the one before")
		}
	})
}

// O9, R4: N changes back while a new broker is being added, in each moment of that.
func TestO9ChangesItsMind(t *testing.T) {
	t.Parallel()
	scale(t, 3, 4, func(s *Sim) {
		for range 4 {
			s.resize(4)
			s.wait(s.between(0, 700*time.Millisecond))
			s.resize(3)
			s.wait(s.between(0, 300*time.Millisecond))
		}
		s.ring(15 * time.Second)
	})
}

// O9: the new broker, the leader that splits, or a follower crashes in the moment of the split.
func TestO9CrashInASplit(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for victim := range topology.Ordinal(4) {
		scale(t, 3, 4, func(s *Sim) {
			s.write(s.natural(3), 2*time.Second)
			s.resize(4)
			s.until("the split begins", 10*time.Second, func() bool {
				if b := s.brokers[3]; b.up {
					_, knows := b.route(0)
					return knows
				}
				return false
			})
			s.wait(s.between(0, 60*time.Millisecond))
			b := s.brokers[victim]
			if b.up {
				b.crashIn = 1 + s.rng.IntN(8)
			}
			s.wait(time.Second)
			b.comeBack(s.between(0, 2*time.Second))
			s.ring(20 * time.Second)
			s.expect(s.write(s.natural(3), 5*time.Second) == 1, "the record does not follow the one before")
		})
	}
}

// O17: two of three disks are lost for good. The one that is left goes on by the word of an operator, above what was given.
func TestO17RecoverFromAMinority(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		s.wait(time.Second)
		lost := topology.Recover{Margin: 10}
		for _, b := range s.brokers[1:] {
			lost.Lost = append(lost.Lost, topology.Replica{Ordinal: b.ordinal, Disk: b.disk.id})
			b.loseDisk()
		}
		s.wait(2 * time.Second)
		s.expect(s.leaderOf(at) == nil || s.begin(at).acks == 0, "written without a majority")
		var got topology.Recovered
		s.brokers[0].owner.ask(0, lost, func(resp any) { got, _ = resp.(topology.Recovered) })
		s.until("the operator is heard", time.Second, func() bool { return len(got.Ranges) == 3 })
		s.until("it is closed", 10*time.Second, func() bool { return s.latest(at).Version > 1 })
		o := s.write(at, 10*time.Second)
		s.expect(o >= 11, "a record at %d, where one that was lost may have stood", o)
		for _, b := range s.brokers[1:] {
			b.start()
		}
	})
}

var lateJoinCluster = Config{Brokers: 4, Most: 5, Partitions: []int{6}}

// lateJoin is a story of a joint decision: 0, which leads two neighbours, gets it accepted by itself and 1, learns that, and
// is cut off before anybody hears. 1 is started again, and cannot propose anything. 2 closes each of the two by itself, with what 1 tells it: what it
// decides must be the same.
func lateJoin(s *Sim) {
	s.ready()
	s.wait(time.Second)
	s.write(s.natural(0), 2*time.Second)
	s.write(s.natural(3), 2*time.Second)
	b0, b1 := s.brokers[0], s.brokers[1]
	joint := false
	s.net.filter = func(from, to topology.Ordinal, msg any) bool {
		if a, ok := msg.(topology.Accept); ok && len(a.Closing) == 2 {
			joint = true
			return to == 1
		}
		switch msg.(type) {
		case topology.Commit, topology.Decisions, topology.Digest:
			return !joint
		}
		return true
	}
	s.resize(3)
	s.until("0 has decided to join", 15*time.Second, func() bool {
		g := s.latest(s.natural(3))
		return g.Start == s.natural(0) && len(g.Parents) == 2
	})
	s.alone(b0, true)
	b1.crash(true)
	b1.start()
	s.net.filter = func(from, _ topology.Ordinal, msg any) bool {
		_, proposes := msg.(topology.Propose)
		return from != 1 || !proposes
	}
	s.wait(8 * time.Second)
	s.net.filter = nil
	s.alone(b0, false)
	s.wait(5 * time.Second)
}

// F6, O10: a joint decision that was accepted is finished by whoever finds it, in both generations.
func TestF6LateJoin(t *testing.T) {
	t.Parallel()
	cfg := lateJoinCluster
	script(t, stories, cfg, lateJoin)
	if raceEnabled {
		return
	}
	for _, m := range []mutation{jointIgnored, jointHalfKept} {
		cfg.Mutation = m
		if err := tryScript(3*stories, cfg, lateJoin); err == nil {
			t.Errorf("%s: it is not found", m)
		} else {
			t.Log(strings.SplitN(err.Error(), "\n", 3)[0])
		}
	}
}

// exReplica is a story of a range that moves to other replicas: what they lack is at brokers that take no part any more. Those
// have been started again, and nobody tells them how far what they hold is on a majority.
func exReplica(s *Sim) {
	s.ready()
	at := s.natural(4)
	s.net.filter = func(_, _ topology.Ordinal, msg any) bool { _, copies := msg.(streaming); return !copies }
	for _, b := range s.brokers {
		b.lazy = true // what it knows of that is not noted
	}
	for range 5 {
		s.write(at, 2*time.Second)
	}
	s.resize(6)
	s.ring(20 * time.Second) // the range is among 4, 2 and 5 now
	s.brokers[2].loseDisk()
	s.brokers[2].start()
	for _, b := range s.brokers[:2] {
		b.crash(true)
		b.start()
	}
	s.ring(20 * time.Second)
	s.net.filter = nil
}

// P6: what a broker holds of a range that it is no replica of any more is known to be decided, and fetched from it.
func TestP6ExReplicasServe(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	cfg := Config{Brokers: 3, Most: 6, Partitions: []int{6}}
	script(t, stories, cfg, exReplica)
	if raceEnabled {
		return
	}
	cfg.Mutation = endedNotMarked
	if err := tryScript(3*stories, cfg, exReplica); err == nil {
		t.Error("a broker that hides what it holds is not found")
	} else {
		t.Log(strings.SplitN(err.Error(), "\n", 3)[0])
	}
}
