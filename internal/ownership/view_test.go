package ownership

import (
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
