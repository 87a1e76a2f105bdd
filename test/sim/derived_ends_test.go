//go:build integration

package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// spanLogs implements ownership.Logs on a broker's store.
type spanLogs struct{ b *broker }

func (l spanLogs) HighWatermark(log topology.LogID) topology.Offset {
	return l.b.store.HighWatermark(log)
}

func (l spanLogs) SpanEnd(begin topology.LogEnd, closed topology.Version) (topology.Offset, bool) {
	if l.b.replica.Deleted(begin.Log.Topic) {
		return 0, true
	}
	return replication.SpanEnd(l.b.store, l.b.replica.losses.Lost, begin, closed)
}

// truncateToDerived checks that derived ends keep no undecided record, and applies them (O20).
func (b *broker) truncateToDerived(d topology.Decision) {
	if decided := b.s.check.decisions[d.Closes[0]]; decided != nil && !decided.NoEnds && !d.Pruned {
		for _, want := range decided.Ends {
			got, _ := d.Ended(want.Log)
			b.s.expect(got.End <= want.End, "b%d keeps %s up to %d, the decided end is %d", b.ordinal, b.s.logName(want.Log), got.End, want.End)
		}
	}
	b.toReplica(replication.Applied{Decision: d})
	b.replica.closed(d)
}

// Broker 1 crashes with writes in flight. Its fellow replicas change leaders and leave without it.
func TestO20ReplicaReturnsAfterItsPeersLeft(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	scale(t, 6, 6, returnAfterPeersLeft)
}

func returnAfterPeersLeft(s *Sim) {
	returning := s.brokers[1]
	writeAll := func() {
		for o := range topology.Ordinal(6) {
			s.write(s.natural(o), 10*time.Second)
		}
	}
	writeAll()
	s.alone(returning, true)
	s.beginAt(returning, s.natural(1))
	s.wait(50 * time.Millisecond)
	returning.crash(true)
	s.alone(returning, false)
	s.brokers[3].crash(false)
	s.brokers[3].start()
	writeAll()
	missed := s.latest(s.natural(3)).ID() // after a restart or a failover, whichever came first
	s.resize(3)
	s.wait(15 * time.Second)
	for _, b := range s.brokers[3:] {
		b.crash(false)
		b.gone = true
	}
	returning.start()
	s.until("broker 1 applies a decision with derived ends", 20*time.Second, func() bool {
		return slices.ContainsFunc(returning.owner.machine.Decisions(), func(d *topology.Decision) bool {
			return d.NoEnds && d.Next[0].ID() == missed
		})
	})
	s.ring(30 * time.Second)
	s.brokers[0].crash(false)
	writeAll()
}

// O13: a proposer loses its disk when only a broker that is no replica, and so gets no ends, has
// learned its decision. Only one of the two other replicas has accepted it.
func TestO13EndsOutliveTheirProposer(t *testing.T) {
	t.Parallel()
	scale(t, 4, 4, func(s *Sim) {
		at := s.natural(2)
		last := s.write(at, 10*time.Second)
		g := s.latest(at)
		proposer, bystander := s.brokers[g.Leader], s.brokers[slices.IndexFunc(s.brokers, func(b *broker) bool {
			_, replica := g.Replica(b.ordinal)
			return !replica
		})]
		absent := s.brokers[g.Replicas[2].Ordinal]
		absent.crash(false)
		s.net.filter = func(from, to topology.Ordinal, msg any) bool {
			switch msg := msg.(type) {
			case topology.Propose:
				return from == proposer.ordinal || msg.Closing[0].ID() != g.ID()
			case topology.Commit, topology.Decisions:
				return to == bystander.ordinal || from == bystander.ordinal
			}
			return true
		}
		proposer.crash(false)
		proposer.start()
		s.until("the bystander learns the decision", 10*time.Second, func() bool {
			r, ok := bystander.route(at)
			return ok && r.Generation.Version > g.Version
		})
		proposer.loseDisk()
		s.wait(3 * time.Second) // the acceptor hears of the decision from the bystander
		s.net.filter = nil
		proposer.start()
		absent.start()
		s.expect(s.write(at, 20*time.Second) == last+1, "the record does not follow the one before")
	})
}
