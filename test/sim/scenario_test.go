//go:build integration

package sim

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// The scenarios of the protocol that break careless versions of it: see doc.go for the list, and for those that are
// tested elsewhere. Each story ends as every run does: faults stop, everything is written and read again, and all that was
// acknowledged must be there.

const stories = 8 // seeds of each story

// F1.1: 0 and 1 hold a record, 2 has not got it. 0 loses its disk. What 0 comes back with must not vote together with 2:
// nothing can be decided before 1 is back.
func TestF1NewDiskDoesNotVoteAwayWhatTheOldOneHeld(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		b0, b1, b2 := s.brokers[0], s.brokers[1], s.brokers[2]
		s.net.filter = func(from, to topology.Ordinal, msg any) bool { return to != 2 || !dataFrame(msg) }
		s.write(at, time.Second)
		b1.crash(false)
		b0.loseDisk()
		s.wait(100 * time.Millisecond)
		s.net.filter = nil
		b0.start()
		s.wait(5 * time.Second)
		s.expect(s.latest(at).Version == 1, "closed by a new disk and one that holds nothing: %+v", s.latest(at))
		s.expect(b2.store.Info(s.logOf(at)).End == 0, "2 has the record")
		b1.start()
		s.expect(s.write(at, 10*time.Second) == 1, "the record before is gone")
	})
}

// F1.3: a replica that has sealed and lost its disk takes nothing in the old generation.
func TestF1NewDiskTakesNothingInTheOldGeneration(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		b0, b1 := s.brokers[0], s.brokers[1]
		s.link(b0, s.brokers[2], false)
		b1.loseDisk()
		b1.start()
		// The old leader and the new disk of 1 can reach each other only.
		s.link(b1, s.brokers[2], false)
		w := s.begin(at)
		s.wait(3 * time.Second)
		s.expect(w.acks == 0, "a record was acknowledged with the help of a disk that the generation does not name")
	})
}

// F2, O15: a leader that is back before anybody missed it does not go on: it closes its generation and opens the next.
func TestF2RestartedLeaderOpensTheNextGeneration(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		run := s.brokers[0].run
		s.brokers[0].crash(true)
		s.brokers[0].start()
		s.expect(s.write(at, 5*time.Second) == 1, "an offset was given twice")
		g := s.latest(at)
		s.expect(g.Version > 1 && g.Run != run, "it goes on in %+v", g)
	})
}

// F2: so does one that lost its disk and hears that it leads.
func TestF2LeaderWithANewDiskDoesNotLead(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool { return to != 2 || !dataFrame(msg) }
		s.write(at, time.Second) // 2 has not got it
		s.brokers[0].loseDisk()
		s.net.filter = nil
		s.brokers[0].start()
		s.expect(s.write(at, 10*time.Second) == 1, "an offset was given twice")
	})
}

// lateAccept is a story of two ballots. 1 gets promises of 0 and itself, and its requests to accept are held up. 0 or 2 ends
// it with a higher ballot, which both accept: decided, and only that one knows. Then the request of 1 reaches the other.
// That and 1 end it by themselves.
func lateAccept(s *Sim) {
	s.ready()
	s.wait(time.Second)
	at := s.natural(0)
	s.write(at, time.Second)
	b0, b1, b2 := s.brokers[0], s.brokers[1], s.brokers[2]
	var late *topology.Accept
	s.net.filter = func(from, to topology.Ordinal, msg any) bool {
		switch m := msg.(type) {
		case topology.Propose:
			return from != 1 || to != 2
		case topology.Accept:
			if from == 1 && late == nil {
				late = &m
			}
			return from != 1
		case topology.Commit, topology.Decisions, topology.Digest:
			return false
		}
		return true
	}
	b0.leave(30 * time.Second)
	s.until("1 has two promises", 2*time.Second, func() bool { return late != nil })
	s.alone(b1, true)
	s.until("it is decided", 10*time.Second, func() bool { return s.latest(at).Version == 2 })
	g := s.latest(at)
	s.expect(g.Tx != late.Decision.Tx && g.Leader != 1, "the story goes another way")
	knows, other := b0, b2
	if g.Leader == 2 {
		knows, other = b2, b0
	}
	s.alone(knows, true)
	s.alone(b1, false)
	s.link(b1, knows, false)
	other.owner.ask(1, *late, func(any) {})
	s.wait(50 * time.Millisecond)
	s.net.filter = nil
	s.wait(5 * time.Second)
	s.alone(knows, false)
	b0.crash(false)
	b0.start()
}

// F3: an acceptance with a lower ballot does not take the place of one with a higher.
func TestF3LateAcceptOfALowerBallot(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, lateAccept)
	if raceEnabled {
		return
	}
	if err := tryScript(stories, Config{Mutation: acceptLower}, lateAccept); err == nil {
		t.Error("acceptance of a lower ballot is not found")
	} else {
		t.Log(strings.SplitN(err.Error(), "\n", 2)[0])
	}
}

// F4, P5: the leader's own writes fail. Its offsets are not given again; another one leads soon.
func TestF4WritesOfTheLeaderFail(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		s.badDisk(s.brokers[0], 3*time.Second)
		for range 10 {
			s.write(at, 6*time.Second)
		}
	})
}

// F5: nothing is written in several generations; the next record still follows the last.
func TestF5NothingIsWrittenInAGeneration(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		for range 3 {
			was := s.latest(at)
			s.brokers[was.Leader].crash(true)
			s.until("another leads", 5*time.Second, func() bool { return s.latest(at).Version > was.Version })
			s.wait(time.Second)
			s.brokers[was.Leader].start()
			s.wait(4 * time.Second)
		}
		s.expect(s.write(at, 5*time.Second) == 1, "the begin of a stretch was forgotten")
	})
}

// F9, O2: a record is on the old leader alone when its generation is closed. It is copied first, so it outlives the disk of
// the old leader.
func TestF9WhatOnlyTheOldLeaderHoldsIsCopied(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		b0, b2 := s.brokers[0], s.brokers[2]
		b2.crash(false)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool {
			_, batches := msg.(*wire.Append)
			return !batches || from != 0
		}
		w := s.begin(at)
		s.until("0 holds it", 2*time.Second, func() bool { return b0.store.Info(w.log).End == 2 })
		s.expect(w.acks == 0, "it was acknowledged")
		b0.leave(10 * time.Second)
		s.until("1 leads", 5*time.Second, func() bool { return s.brokers[1].leads(at) })
		s.expect(s.brokers[1].store.Info(w.log).End == 2, "it was not copied")
		s.net.filter = nil
		b0.loseDisk()
		b2.start()
		s.until("it is known as written", 5*time.Second, func() bool { return w.acks > 0 || w.try > 1 })
	})
}

// F13, P2: a follower never hears how its generation ended, and gets a frame of the next one. It takes nothing before it
// knows.
func TestF13FrameOfAGenerationThatIsNotKnown(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool {
			switch msg.(type) {
			case topology.Commit, topology.Decisions, topology.Accept, topology.Propose:
				return to != 2 && from != 2
			}
			return true
		}
		s.brokers[0].crash(true)
		s.wait(time.Second)
		s.brokers[0].start() // a majority without 2
		s.until("it has ended", 10*time.Second, func() bool { return s.latest(at).Version > 1 })
		s.write(at, 5*time.Second)
		s.expect(s.brokers[2].store.Info(s.logOf(at)).End <= 1, "2 took a record of a generation that it does not know")
		s.net.filter = nil
		s.until("2 has it", 10*time.Second, func() bool { return s.brokers[2].store.Info(s.logOf(at)).End == 2 })
	})
}

// F16: of two brokers one is back with an empty disk. The survivor decides alone, and nothing is lost. While one is away
// nothing can be written.
func TestF16TwoBrokers(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{Brokers: 2}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		s.brokers[1].crash(false)
		w := s.begin(at)
		s.wait(3 * time.Second)
		s.expect(w.acks == 0, "written with one of two")
		s.brokers[1].loseDisk()
		s.brokers[1].start()
		s.until("a record is written", 10*time.Second, func() bool { return w.acks > 0 })
		s.expect(w.last >= 1, "an offset was given twice")
	})
}

// F20, P8: the leader is cut off from one follower only, the natural leader, which comes back and takes the range. The
// other follower feeds the lease of the old one until it has promised: never two at a time.
func TestF20ReturnWhileTheLeaderIsCutOff(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.brokers[0].crash(false)
		s.until("1 leads", 5*time.Second, func() bool { return s.brokers[1].leads(at) })
		s.brokers[0].start()
		s.wait(2900 * time.Millisecond)
		s.link(s.brokers[0], s.brokers[1], false)
		s.wait(5 * time.Second)
	})
}

// F20, P8: two goodbyes, one right after the other. The first leader hears nothing and has its lease for a while; the second
// one stops at once, and the third still waits for the first.
func TestF20TwoGoodbyes(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		s.wait(time.Second)
		at := s.natural(0)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool {
			switch msg.(type) {
			case topology.Propose, topology.Accept, topology.Commit, topology.Decisions, topology.Promise:
				return to != 0
			}
			return true
		}
		s.brokers[0].leave(3 * time.Second)
		s.until("1 leads", time.Second, func() bool { return s.brokers[1].leads(at) })
		s.brokers[1].leave(3 * time.Second)
		s.until("2 leads", time.Second, func() bool { return s.brokers[2].leads(at) })
		s.wait(2 * time.Second)
		s.net.filter = nil
		s.wait(8 * time.Second)
	})
}

// F22: the ports of gossip are open and those for data are blocked: the leader is up, and replicates nothing.
func TestF22DataPortBlocked(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool { return from != 0 && to != 0 || !dataFrame(msg) }
		s.expect(s.write(at, 10*time.Second) >= 1, "an offset was given twice")
		s.expect(s.latest(at).Leader != 0, "0 still leads")
		s.net.filter = nil
	})
}

// F22, O7: one wrong suspicion seals one replica, and its proposer is gone. The generation is finished, and all three take
// part again.
func TestF22OneWrongSuspicion(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		s.alone(s.brokers[0], true)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool { _, ok := msg.(topology.Promise); return !ok }
		s.until("2 has promised", 5*time.Second, func() bool {
			r, ok := s.brokers[2].route(at)
			return ok && r.Sealed
		})
		s.brokers[1].crash(false)
		s.alone(s.brokers[0], false)
		s.net.filter = nil
		s.write(at, 5*time.Second)
		s.expect(s.latest(at).Version > 1, "a generation that a replica has sealed goes on")
	})
}

// O8: a killed leader is missed at once where its connections are reset, and within the failure timeout else.
func TestO8Failover(t *testing.T) {
	t.Parallel()
	script(t, 3*stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		s.brokers[0].crash(s.chance(0.5))
		began := s.now
		s.write(at, 2500*time.Millisecond)
		s.tracef(nil, "written again after %s", seconds(s.now-began))
	})
}

// O8: a goodbye waits for no timeout.
func TestO8Goodbye(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	script(t, 3*stories, Config{}, func(s *Sim) {
		s.ready()
		s.wait(time.Second)
		at := s.natural(0)
		s.write(at, time.Second)
		s.brokers[0].leave(3 * time.Second)
		s.until("another leads", 300*time.Millisecond, func() bool { b := s.leaderOf(at); return b != nil && b.ordinal != 0 })
		s.write(at, 300*time.Millisecond)
		s.until("0 is back and leads", 15*time.Second, func() bool { return s.brokers[0].leads(at) })
	})
}

// O11: nothing is decided before all brokers have answered.
func TestO11GenesisWaitsForAll(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.alone(s.brokers[2], true)
		s.wait(5 * time.Second)
		s.expect(len(s.check.gens) == 0, "decided without 2")
		s.alone(s.brokers[2], false)
		s.ready()
	})
}

// O11: a genesis that its proposer did not end is ended by another one, as it was begun.
func TestO11GenesisIsFinishedByAnother(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		accepted := 0
		s.net.filter = func(from, to topology.Ordinal, msg any) bool {
			if a, ok := msg.(topology.Accepted); ok && a.Outcome == topology.OutcomeAccepted && to == 0 {
				accepted++
				return false
			}
			return true
		}
		s.until("both have accepted", 5*time.Second, func() bool { return accepted == 2 })
		s.expect(len(s.check.gens) == 0, "it is decided")
		s.brokers[0].crash(true)
		s.net.filter = nil
		s.wait(3 * time.Second)
	})
}

// O12: a copy of a disk from an earlier start is put back. It is refused, and stays refused.
func TestO12RestoredCopy(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		b2 := s.brokers[2]
		old := b2.disk.copy(1)
		s.write(at, time.Second)
		b2.crash(true)
		b2.start()
		s.wait(2 * time.Second)
		s.write(at, time.Second)
		b2.crash(true)
		b2.disk = old
		b2.start()
		s.until("it ends", 5*time.Second, func() bool { return !b2.up })
		s.expect(b2.refused, "it ended for another reason: %v", b2.fatal)
		b2.refused, old.old = false, false
		b2.start()
		s.wait(time.Second)
		s.expect(!b2.up && b2.refused, "it starts again")
	})
}

// O14: after a power cut of all, two of three are enough to go on with everything.
func TestO14TwoOfThreeStart(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		for o := range topology.Ordinal(3) {
			s.write(s.natural(o), time.Second)
		}
		for _, b := range s.brokers {
			b.crash(true)
		}
		s.wait(time.Second)
		s.brokers[s.rng.IntN(3)].start()
		s.wait(3 * time.Second)
		s.expect(s.leaderOf(s.natural(0)) == nil, "one of three leads")
		for _, b := range s.brokers {
			if !b.up {
				b.start()
				break
			}
		}
		for o := range topology.Ordinal(3) {
			s.expect(s.write(s.natural(o), 10*time.Second) == 1, "an offset was given twice or left out")
		}
	})
}

// P4: a tail cannot be cut as the disk fails. Nobody is shown what it holds.
func TestP4CutFails(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		s.write(at, time.Second)
		b0 := s.brokers[0]
		b0.lazy = true // the cut finds something to flush first
		s.alone(b0, true)
		for range 3 {
			s.beginAt(b0, at)
		}
		s.wait(50 * time.Millisecond)
		s.takenOver(at, b0)
		for range 6 {
			s.write(at, 30*time.Second)
		}
		b0.disk.fs.Fail(func(op memfs.Op) error {
			if op.Kind == memfs.OpUpdate || op.Kind == memfs.OpRead {
				return nil
			}
			return syscall.EIO
		})
		s.alone(b0, false)
		s.until("0 has the next generation", 10*time.Second, func() bool { return b0.up && b0.replica.has(s.latest(at).ID()) })
		s.wait(200 * time.Millisecond)
		for range 3 {
			s.write(at, 30*time.Second)
			s.wait(500 * time.Millisecond)
		}
		s.expect(b0.uncut > 0, "all was cut")
		b0.lazy = false
		b0.disk.fs.Fail(nil)
	})
}

// logOf is the log that the stories write to in a range.
func (s *Sim) logOf(at token.Token) topology.LogID {
	log, _ := s.logAt(at)
	return log
}

// O11, R4: N is lowered between the promises and the decision of genesis. The decision must not give
// the old N the new epoch, because the larger N wins at equal epochs.
func TestO11ScaleDownDuringGenesis(t *testing.T) {
	t.Parallel()
	script(t, stories, Config{Brokers: 4, Most: 5}, func(s *Sim) {
		lowered := false
		s.net.filter = func(_, _ topology.Ordinal, msg any) bool {
			if _, ok := msg.(topology.Promise); ok && !lowered {
				lowered = true
				s.after(0, func() {
					s.resize(3)
					s.brokers[0].ownerEvent(ownership.Size{N: 3, Epoch: s.epoch}) // it is the first to know
				})
			}
			return true
		}
		s.until("genesis is decided", 10*time.Second, func() bool { return len(s.check.gens) > 0 })
		s.expect(lowered, "no promise was seen")
		s.net.filter = nil
		s.ring(30 * time.Second)
	})
}
