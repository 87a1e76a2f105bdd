package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// O7: on slow disks, the brokers that share ranges drain them in turn.
func TestO7NeighborsTakeTurns(t *testing.T) {
	r := member(t, 1, 4)
	r.step(Health{Sync: 100 * time.Millisecond})
	r.step(Size{3, 2})
	r.see(0, 2, 3)
	if len(r.m.proposer.attempts) > 0 {
		t.Fatal("broker 1 did not let broker 0 go first")
	}

	first := r.gen(0) // 0, 3, 1
	r.promise(0, first, ballot(5, 0))
	r.pass(time.Second)
	if len(r.m.proposer.attempts) > 0 {
		t.Fatal("a second range was sealed during broker 0's change")
	}

	first.Replicas = genesisOf(3).Next[0].Replicas
	r.ask(0, topology.Commit{Decision: after(first, ballot(5, 0), 0)})
	r.pass(2 * time.Second)
	if n := len(r.m.proposer.attempts); n != 1 {
		t.Fatalf("%d attempts are running after broker 0's change, want 1", n)
	}
}

// O7: a range serves for longer than one step of scaling has paused it before the next step seals it.
func TestO7StepsOfOneRangeDoNotAddUp(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	g := r.gen(0)
	r.pass(maxSettleTime)
	r.promise(1, g, ballot(5, 1))
	r.pass(250 * time.Millisecond)
	drain := after(g, ballot(5, 1), 1)
	drain.Next[0].Reason = "drain"
	r.ask(1, topology.Commit{Decision: drain})

	next := drain.Next[0].ID()
	r.pass(1900 * time.Millisecond)
	if r.m.backoff.settled(next) {
		t.Error("the range may be sealed again too soon")
	}
	r.pass(200 * time.Millisecond)
	if !r.m.backoff.settled(next) {
		t.Error("the next step still waits")
	}
}

// R7: the zone of an added broker decides the followers, so no range is rearranged without it.
func TestR7ChangesAwaitTheZonesOfAddedBrokers(t *testing.T) {
	for _, starts := range []bool{true, false} {
		r := member(t, 0, 3)
		r.m.cfg.Zone = "a"
		r.m.planner.zones = map[topology.Ordinal]topology.BrokerZone{0: {Zone: "a"}}
		seeInZone := func(o topology.Ordinal) {
			info := infoOf(o, r.size)
			info.Zone = string(rune('a' + o%3))
			r.step(PeerSeen{info})
		}
		seeInZone(1)
		seeInZone(2)
		own := r.gen(0).ID()
		sealedOwnRange := func() bool {
			return slices.ContainsFunc(r.calls, func(c Call) bool {
				p, proposes := c.Req.(topology.Propose)
				return proposes && p.Closing[0].ID() == own
			})
		}

		r.step(Size{4, 2})
		r.pass(10 * time.Second)
		if sealedOwnRange() {
			t.Fatal("a range was sealed before the added broker started")
		}
		if starts {
			seeInZone(3)
			r.ask(3, topology.SplitStart{Ordinal: 3, Disk: diskOf(3), Run: runOf(3), Size: 4, Epoch: 2})
		} else {
			r.pass(maxZoneWait)
		}
		r.pass(time.Second)
		if r.m.proposer.attempts[own] == nil && !sealedOwnRange() {
			t.Errorf("the range was not split (the added broker started: %v)", starts)
		}
	}
}
