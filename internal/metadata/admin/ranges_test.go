package admin

import (
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// What a replica lacks it tells itself, what else is known of it its leader tells: the range shows both, whoever answers.
func TestRangesTellWhatEachReplicaLacks(t *testing.T) {
	g := topology.Generation{Version: 3, Leader: 1}
	list := func(self topology.Ordinal, missing int64) []topology.ReplicaStatus {
		if self != g.Leader {
			return []topology.ReplicaStatus{{Ordinal: self, Role: "follower", Missing: missing}}
		}
		return []topology.ReplicaStatus{
			{Ordinal: 1, Role: "leader", InStep: true, Missing: missing}, {Ordinal: 0, Role: "follower", InStep: true, Missing: -1},
			{Ordinal: 2, Role: "follower", InStep: true, Missing: -1},
		}
	}
	for self := range topology.Ordinal(3) {
		members, err := discovery.NewStatic(self, []string{"a", "b", "c"})
		if err != nil {
			t.Fatal(err)
		}
		a := &Admin{cfg: Config{Members: members}}
		brokers := make([]topology.BrokerStatus, 3)
		for o := range topology.Ordinal(3) {
			brokers[o] = topology.BrokerStatus{Ordinal: o}
			if o != 2 { // it does not answer
				brokers[o].Ranges = []topology.RangeStatus{{Generation: g, Replicas: list(o, int64(10*o))}}
			}
		}
		ranges := a.ranges(brokers)
		if len(ranges) != 1 || len(ranges[0].Replicas) != 3 {
			t.Fatalf("%+v", ranges)
		}
		for _, r := range ranges[0].Replicas {
			if want := []int64{0, 10, -1}[r.Ordinal]; r.Missing != want || !r.InStep {
				t.Errorf("asked at %d: %+v, missing should be %d", self, r, want)
			}
		}
	}
}

// Of a range whose leader does not answer nobody can tell how the replicas stand: a follower that is there is not shown as away.
func TestRangesWithoutTheirLeader(t *testing.T) {
	members, err := discovery.NewStatic(0, []string{"a", "b", "c"})
	if err != nil {
		t.Fatal(err)
	}
	a := &Admin{cfg: Config{Members: members}}
	own := topology.RangeStatus{Generation: topology.Generation{Version: 3, Leader: 1}, Replicas: []topology.ReplicaStatus{{Ordinal: 0, Role: "follower"}}}
	ranges := a.ranges([]topology.BrokerStatus{{Ordinal: 0, Ranges: []topology.RangeStatus{own}}, {Ordinal: 1}})
	if len(ranges) != 1 || ranges[0].Replicas == nil || len(ranges[0].Replicas) != 0 {
		t.Errorf("%+v", ranges)
	}
}

func TestRangeOfARestartedLeaderIsNotOpen(t *testing.T) {
	members, err := discovery.NewStatic(0, []string{"a", "b", "c"})
	if err != nil {
		t.Fatal(err)
	}
	a := &Admin{cfg: Config{Members: members}}
	first := uuid.UUID{1}
	second := uuid.UUID{2}
	tests := []struct {
		name     string
		run      *uuid.UUID // of the leader's broker
		reported string
		want     string
	}{
		{"same incarnation", &first, topology.RangeOpen, topology.RangeOpen},
		{"restarted", &second, topology.RangeOpen, topology.RangeBetween},
		{"restarted without a quorum", &second, topology.RangeWaiting, topology.RangeWaiting},
	}
	for _, test := range tests {
		report := topology.RangeStatus{Generation: topology.Generation{Leader: 1, Run: first}, State: test.reported}
		ranges := a.ranges([]topology.BrokerStatus{
			{Ordinal: 0, Run: &uuid.UUID{3}, Ranges: []topology.RangeStatus{report}},
			{Ordinal: 1, Run: test.run},
		})
		if got := ranges[0].State; got != test.want {
			t.Errorf("%s: the range is %q, want %q", test.name, got, test.want)
		}
	}
}
