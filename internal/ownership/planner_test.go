package ownership

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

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

func TestR6SubstituteComesFromTheSameZone(t *testing.T) {
	zones := placement.Zones{"a", "b", "c", "a", "b", "c"}
	r := member(t, 0, 6)
	r.holdSeal = true // so that the rebalance that the peers allow decides nothing
	r.see(1, 2, 3, 4, 5)
	for o := range topology.Ordinal(6) {
		r.m.planner.zones[o] = topology.BrokerZone{Ordinal: o, Zone: zones[o]}
	}
	r.m.planner.cache = placementCache{}
	r.m.members.markDown(2)
	g := r.gen(0) // 0, 3, 1; the natural replicas are now 0, 4, 2
	if got := r.m.planner.successor(reasonRestart, g).Followers; !slices.Equal(got, []topology.Ordinal{4, 5}) {
		t.Errorf("followers %v, want [4 5]", got)
	}
}

// O16: a join's version is above both parents'.
func TestO16JoinIsAboveBoth(t *testing.T) {
	r := member(t, 0, 3)
	a, b := r.gen(0), r.gen(1)
	b.Version = 7
	for _, next := range [][]topology.Generation{{r.m.planner.successor(reasonJoin, a, b)}, {r.m.planner.successor(reasonJoin, b, a)}} {
		if next[0].Version != 8 {
			t.Errorf("version %d after %d and %d", next[0].Version, a.Version, b.Version)
		}
	}
}
