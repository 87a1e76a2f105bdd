package ownership

import (
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Repair does not wait for a broker whose disks are lost, and would declare records lost that it has.
func TestO21UnreachableHeirIsNotLost(t *testing.T) {
	former, heir := topology.Replica{Ordinal: 1, Disk: uuid.UUID{1}}, topology.Replica{Ordinal: 1, Disk: uuid.UUID{2}}
	v := &view{
		disks:       map[uuid.UUID]DiskInfo{former.Disk: {Ordinal: 1, Disk: former.Disk, Superseded: true}},
		generations: []topology.Generation{{Replicas: []topology.Replica{former}}, {Replicas: []topology.Replica{heir}}},
	}
	var r Runner
	r.view.Store(v)
	if r.AllDisksLost(1) {
		t.Error("a broker counts as lost although a generation names its new disk")
	}
	v.disks[heir.Disk] = DiskInfo{Ordinal: 1, Disk: heir.Disk, Superseded: true}
	if !r.AllDisksLost(1) {
		t.Error("a broker whose disks are all superseded does not count as lost")
	}
}

// No generation names the new disk id of a broker that is being removed.
func TestO21RemovedHeirRemainsASource(t *testing.T) {
	stays, former := topology.Replica{Ordinal: 0, Disk: uuid.UUID{1}}, topology.Replica{Ordinal: 3, Disk: uuid.UUID{2}}
	closed := topology.Generation{Version: 1, Replicas: []topology.Replica{stays, former}}
	resumed := topology.Generation{Version: 2, Reason: topology.ReasonPowerLoss, Parents: []topology.GenerationID{closed.ID()}, Replicas: []topology.Replica{stays}}
	for _, c := range []struct {
		name       string
		superseded []uuid.UUID
		next       topology.Generation
		lost       bool
	}{
		{"the heir is unknown", []uuid.UUID{former.Disk}, topology.Generation{Reason: "failover"}, false},
		{"the heir is declared lost", []uuid.UUID{former.Disk, {3}}, topology.Generation{Reason: "failover"}, true},
		{"a recovery drops the broker", []uuid.UUID{former.Disk}, topology.Generation{Reason: "recover"}, true},
		{"a recovery keeps the broker", []uuid.UUID{former.Disk}, topology.Generation{Reason: "recover", Replicas: closed.Replicas}, true},
	} {
		v := &view{disks: map[uuid.UUID]DiskInfo{}, generations: []topology.Generation{closed, resumed, c.next}}
		for _, id := range c.superseded {
			v.disks[id] = DiskInfo{Ordinal: 3, Disk: id, Superseded: true}
		}
		var r Runner
		r.view.Store(v)
		if got := r.Holders(closed.Range); !slices.Equal(got, []topology.Ordinal{0, 3}) {
			t.Errorf("%s: the holders are %v", c.name, got)
		}
		if got := r.AllDisksLost(3); got != c.lost {
			t.Errorf("%s: AllDisksLost = %v", c.name, got)
		}
	}
}
