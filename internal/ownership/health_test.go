package ownership

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// O8: a follower that hears from no other follower may be the one with the bad network.
func TestO8FollowerWithoutAWitnessSealsNothing(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.see(0)
	r.step(LeaderSilent{g.ID(), true})
	r.pass(5 * time.Second)
	if len(r.seals) > 0 {
		t.Fatal("it deposes a leader that may have a quorum")
	}
	r.ask(0, topology.StepDown{Generation: g.ID(), Reason: "no quorum for a lease"})
	r.finish(g, 0)
}

func TestO22ImpairedLeaderLeadsAgainOnlyWhenFit(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.startAll()
	w.settle(3 * time.Second)
	impaired := map[topology.Ordinal]topology.Impairment{1: {Cause: topology.CauseDiskSlow}}
	w.step(0, Health{Impaired: impaired})
	w.step(2, Health{Impaired: impaired})
	if !w.runUntil(500*time.Millisecond, func() bool { return w.leadsNothing(1) }) {
		w.fail("the impaired broker still leads: %v", w.leaders())
	}

	w.step(0, Health{})
	w.step(1, Health{Unfit: true})
	w.step(2, Health{})
	if n := w.runProducing(15 * time.Second); n > 0 {
		w.fail("%d more leader changes", n)
	}
	w.step(1, Health{})
	w.settle(time.Second)
}

// O22: a broker that is short of CPU time tolerates silence for longer, but not a crash.
func TestO22PatienceDelaysOnlyASuspicion(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	r.step(Health{Patience: 4 * time.Second})
	r.step(LeaderSilent{r.gen(0).ID(), true})
	r.pass(3 * time.Second)
	if _, _, asked := call[topology.AskUp](r, 2); asked {
		t.Fatal("it suspects the leader too early")
	}
	r.step(PeerDown{0})
	must[topology.AskUp](r, 2)
}

// O7: a replica whose votes take a second does not outbid a proposer within a few of them.
func TestO7PatienceFollowsTheDisk(t *testing.T) {
	r := member(t, 2, 3)
	r.see(0, 1)
	r.step(Persisted{Took: time.Second})
	r.promise(1, r.gen(0), ballot(5, 1))
	r.pass(4 * time.Second)
	if _, p, ok := call[topology.Propose](r, 1); ok {
		t.Fatalf("ballot %v outbid a proposer that waits for its disk", p.Ballot)
	}
	r.pass(2 * time.Second)
	must[topology.Propose](r, 1)
}

// O8: pings do not show that the data connections work. A natural leader that gets no heartbeats
// could not replicate either, so it must leave the range with the leader that has a quorum.
func TestO8FailbackWaitsForHeartbeats(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	failover := after(r.gen(0), ballot(5, 1), 1)
	r.ask(1, topology.Commit{Decision: failover})
	current := failover.Next[0].ID()

	r.step(LeaderSilent{current, true})
	r.pass(10 * time.Second)
	if len(r.seals) > 0 {
		t.Fatal("it takes the range from a leader that it cannot hear")
	}
	r.step(LeaderSilent{current, false})
	r.pass(time.Second)
	must[topology.Propose](r, 1)
}
