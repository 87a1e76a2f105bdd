package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/placement"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

func level3() topology.FeatureLevel { return topology.Level3 }

func TestR7LatestZoneWins(t *testing.T) {
	r := member(t, 0, 4)
	info := infoOf(1, 4)
	info.Zone = "own"
	r.step(PeerSeen{info})
	r.ask(1, topology.Digest{Broker: info, Zones: []topology.BrokerZone{
		{Ordinal: 0, Zone: "hearsay", Started: 9}, {Ordinal: 1, Zone: "hearsay", Started: 9},
		{Ordinal: 2, Zone: "old", Started: 1}, {Ordinal: 2, Zone: "new", Started: 2},
		{Ordinal: 3, Zone: "new", Started: 2}, {Ordinal: 3, Zone: "old", Started: 1},
	}})
	r.start()
	if got, want := r.m.Zones(), (placement.Zones{"", "own", "new", "new"}); !slices.Equal(got, want) {
		t.Errorf("zones after a restart: %q, want %q", got, want)
	}
}

func TestR8TakeoverWaitsForTheSameLevel(t *testing.T) {
	r := member(t, 0, 4)
	r.see(1, 2, 3)
	r.pass(5 * time.Second)
	r.m.cfg.Level = level3
	g := r.gen(2)
	g.Start = token.At(24, 14) // broker 1 leads it in the ring, and broker 0 when balanced
	for _, balanced := range []bool{false, true} {
		r.m.peers[1].info.Balanced = balanced
		if got := r.m.returns(&g); got != balanced {
			t.Errorf("leader is balanced: %t, takeover: %t", balanced, got)
		}
	}
}

func TestR6SubstituteComesFromTheSameZone(t *testing.T) {
	zones := placement.Zones{"a", "b", "c", "a", "b", "c"}
	r := member(t, 0, 6)
	r.see(1, 2, 3, 4, 5)
	r.m.cfg.Level = level3
	for o := range topology.Ordinal(6) {
		r.m.zones[o] = topology.BrokerZone{Ordinal: o, Zone: zones[o]}
	}
	r.m.peerDown(2)
	g := r.gen(0) // 0, 3, 1; the natural replicas are now 0, 4, 2
	if got := r.m.follow(&g, "restart").Followers; !slices.Equal(got, []topology.Ordinal{4, 5}) {
		t.Errorf("followers %v, want [4 5]", got)
	}
}

func TestIdleTickDoesNotAllocate(t *testing.T) {
	r := member(t, 0, 6)
	r.see(1, 2, 3, 4, 5)
	r.pass(5 * time.Second)
	if n := testing.AllocsPerRun(10, func() { r.m.Step(r.now, Tick{}) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// Broker 3 leads two ranges. It is cut off from brokers 1 and 4, but still reaches broker 0.
func TestO8EachRangeAsksItsOwnFollower(t *testing.T) {
	r := member(t, 1, 6)
	r.see(0, 2, 3, 4, 5)
	r.ask(3, topology.Commit{Decision: after(r.gen(0), ballot(2, 3), 3)})
	healthy, cutOff := r.gen(0), r.gen(1)
	r.m.peerDown(3)
	r.pass(3 * time.Second)
	for _, witness := range []topology.Ordinal{0, 4} {
		c, _ := must[topology.AskUp](r, witness)
		r.answer(c, topology.Up{Up: witness == 0})
	}
	if r.m.attempts[healthy.ID()] != nil || r.m.attempts[cutOff.ID()] == nil {
		t.Error("want a failover of only the range whose followers both lost the leader")
	}
}
