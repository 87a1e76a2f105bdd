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
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// O17: the only surviving replica was down during the last decisions, and their ends were lost with
// the other two disks. A fourth broker knows the decisions. Either may get the operator's request.
func TestO17SurvivorMissedDecisions(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, missed := range []int{1, 3} {
		for _, askSurvivor := range []bool{true, false} {
			t.Run(fmt.Sprintf("missed=%d,askSurvivor=%v", missed, askSurvivor), func(t *testing.T) {
				script(t, 1, shortHistory, func(s *Sim) { recoverOutdatedSurvivor(s, missed, askSurvivor, false) })
			})
		}
	}
}

// The missed decisions do not fit into one response.
func TestO17SurvivorMissedManyDecisions(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, askSurvivor := range []bool{true, false} {
		script(t, 1, shortHistory, func(s *Sim) { recoverOutdatedSurvivor(s, history.MaxDecisions+6, askSurvivor, false) })
	}
}

// A stored history may have merged decisions that a replica has not applied yet.
func TestO17SurvivorMissedMergedDecisions(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, askSurvivor := range []bool{true, false} {
		t.Run(fmt.Sprintf("askSurvivor=%v", askSurvivor), func(t *testing.T) {
			script(t, 1, shortHistory, func(s *Sim) { recoverOutdatedSurvivor(s, 6, askSurvivor, true) })
		})
	}
}

var shortHistory = Config{Brokers: 4, Partitions: []int{6}, History: 2}

// hasMerged reports whether the broker's history of a range has a merged decision.
func (b *broker) hasMerged(at token.Token) bool {
	return slices.ContainsFunc(b.owner.machine.Decisions(), func(d *topology.Decision) bool {
		return d.Pruned && d.Next[0].Contains(at)
	})
}

// mergeDespite makes the broker merge decisions that an absent replica has missed. It tells the
// broker that the replica is up to date.
func (b *broker) mergeDespite(absent *broker, at token.Token) {
	report := topology.Digest{Broker: absent.self(), Cut: true}
	for _, r := range b.owner.machine.Routes() {
		report.Open = append(report.Open, r.Generation.ID())
	}
	b.ownerEvent(ownership.PeerSeen{Info: report.Broker})
	b.owner.ask(absent.ordinal, report, func(any) {})
	b.s.until("decisions are merged", 5*time.Second, func() bool { return b.hasMerged(at) })
	b.ownerEvent(ownership.PeerDown{Ordinal: absent.ordinal})
}

func recoverOutdatedSurvivor(s *Sim, missed int, askSurvivor, merged bool) {
	s.ready()
	at := s.natural(2)
	log, _ := s.logAt(at)
	kept := s.write(at, 10*time.Second)
	s.wait(time.Second)
	g := s.latest(at)
	survivor := s.brokers[g.Leader]
	bystander := s.brokers[slices.IndexFunc(s.brokers, func(b *broker) bool { _, replica := g.Replica(b.ordinal); return !replica })]
	asked := bystander
	if askSurvivor {
		asked = survivor
	}
	survivor.crash(false)
	s.takenOver(at, survivor)
	for range missed - 1 {
		was := s.latest(at)
		s.brokers[was.Leader].crash(false)
		s.brokers[was.Leader].start()
		s.until("the range is reopened", 10*time.Second, func() bool { return s.latest(at).Version > was.Version && s.leaderOf(at) != nil })
	}
	last := s.write(at, 10*time.Second)
	s.wait(time.Second)
	if merged {
		s.wait(10 * time.Second) // until the natural leaders have their ranges back
		bystander.mergeDespite(survivor, at)
	}

	req := topology.Recover{Margin: 10}
	for _, r := range s.latest(at).Replicas {
		if r.Ordinal != survivor.ordinal {
			req.Lost = append(req.Lost, r)
			s.brokers[r.Ordinal].loseDisk()
		}
	}
	s.endsLost = true
	survivor.start()
	s.wait(5 * time.Second)
	for _, b := range s.brokers {
		if b.up {
			req.Heard = b.raiseEnds(req.Heard)
		}
	}
	asked.owner.ask(asked.ordinal, req, func(any) {})
	s.until("the range is closed by force", 20*time.Second, func() bool { return s.latest(at).Reason == "recover" })
	s.expect(survivor.store.Info(log).End > kept, "the survivor truncated an acknowledged record")
	for _, r := range req.Lost {
		s.brokers[r.Ordinal].start()
	}
	next := s.write(at, 20*time.Second)
	s.expect(next > last && next >= kept+req.Margin, "offset %d follows %d and the lost %d", next, kept, last)
}

// O8: the empty brokers that start after a recovery follow their ranges first. The survivors lead until
// the logs are copied, however many brokers are left.
func TestO8NewBrokersLeadOnlyWithTheLogs(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, brokers := range []int{3, 5} {
		t.Run(fmt.Sprint("brokers=", brokers), func(t *testing.T) {
			script(t, 3, Config{Brokers: brokers, Partitions: []int{6}, InternalLogs: true}, refillAfterRecovery)
		})
	}
}

func refillAfterRecovery(s *Sim) {
	s.ready()
	at := s.natural(2)
	s.write(at, 10*time.Second)
	s.wait(time.Second)
	g := s.latest(at)
	natural, survivor := s.brokers[g.Leader], s.brokers[g.Replicas[2].Ordinal]

	req := topology.Recover{Margin: 10, Lost: g.Replicas[:2]}
	for _, r := range req.Lost {
		s.brokers[r.Ordinal].loseDisk()
	}
	s.wait(5 * time.Second)
	for _, b := range s.brokers {
		if b.up {
			req.Heard = b.raiseEnds(req.Heard)
		}
	}
	survivor.owner.ask(survivor.ordinal, req, func(any) {})
	s.until("the range is closed by force", 20*time.Second, func() bool { return s.latest(at).Reason == topology.ReasonRecover })
	s.write(at, 20*time.Second)

	s.repairHeld = true
	for _, r := range req.Lost {
		s.brokers[r.Ordinal].start()
	}
	s.run(40*time.Second, func() bool { return natural.leads(at) })
	s.expect(!natural.leads(at), "b%d leads a range whose logs it lacks", natural.ordinal)
	isFollower := slices.Contains(s.latest(at).Followers, natural.ordinal)
	s.expect(isFollower, "b%d was not made a follower", natural.ordinal)
	s.write(at, 10*time.Second)

	s.repairHeld = false
	s.until("the failback", 15*time.Second, func() bool { return natural.leads(at) })
	s.expect(natural.replica.complete(s.latest(at)), "b%d took the range before it had the logs", natural.ordinal)
}
