package ownership

import (
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Repair does not wait for a broker whose disks are lost, and would declare records lost that it has.
func TestO21HeirRemainsASource(t *testing.T) {
	stays := topology.Replica{Ordinal: 0, Disk: uuid.UUID{1}}
	former, heir := topology.Replica{Ordinal: 3, Disk: uuid.UUID{2}}, topology.Replica{Ordinal: 3, Disk: uuid.UUID{3}}
	superseded := DiskInfo{Ordinal: 3, Disk: former.Disk, Superseded: true}
	successor := DiskInfo{Ordinal: 3, Disk: heir.Disk, Superseded: true}
	lost := func(r topology.Replica) DiskInfo {
		return DiskInfo{Ordinal: 3, Disk: r.Disk, Superseded: true, Lost: true}
	}
	for _, c := range []struct {
		name    string
		disks   []DiskInfo
		reasons []string // of the generations after the one that names the former id
		named   bool     // they name the heir
		leads   bool     // the former id leads them
		lost    bool
	}{
		{name: "an unknown heir stays", disks: []DiskInfo{superseded}, reasons: []string{"power loss"}, named: true},
		{name: "an unknown heir is removed", disks: []DiskInfo{superseded}, reasons: []string{"power loss"}},
		{name: "power fails during a drain", disks: []DiskInfo{superseded}, reasons: []string{"drain"}},
		{name: "other disks are lost", disks: []DiskInfo{superseded}, reasons: []string{"power loss", "recover"}},
		{name: "a lost disk has a known successor", disks: []DiskInfo{lost(former), {Ordinal: 3, Disk: heir.Disk}}},
		{name: "a lost disk has a named successor", disks: []DiskInfo{lost(former)}, reasons: []string{"recover"}, named: true},
		{name: "the heir is declared lost", disks: []DiskInfo{lost(former), lost(heir)}, reasons: []string{"power loss"}, lost: true},
		{name: "a lost disk's successor loses power", disks: []DiskInfo{lost(former), successor}, reasons: []string{"power loss"}},
		{name: "a successor from a recovery loses power", disks: []DiskInfo{superseded, successor}, reasons: []string{"recover"}, named: true},
		{name: "the survivor of a recovery loses power", disks: []DiskInfo{superseded}, reasons: []string{"recover"}, leads: true},
		{name: "a recovery is the only trace of a declaration", disks: []DiskInfo{superseded}, reasons: []string{"recover"}, lost: true},
	} {
		g := topology.Generation{Version: 1, Replicas: []topology.Replica{stays, former}}
		v := &view{disks: map[uuid.UUID]DiskInfo{}, generations: []topology.Generation{g}}
		for _, reason := range c.reasons {
			g = topology.Generation{Version: g.Version + 1, Reason: reason, Parents: []topology.GenerationID{g.ID()}, Replicas: []topology.Replica{stays}}
			if c.leads {
				g.Leader, g.Replicas = 3, []topology.Replica{former, stays}
			}
			if c.named {
				g.Replicas = append(g.Replicas, heir)
			}
			v.generations = append(v.generations, g)
		}
		for _, d := range c.disks {
			v.disks[d.Disk] = d
		}
		var r Runner
		r.view.Store(v)
		want := []topology.Ordinal{0, 3}
		if c.leads {
			want = []topology.Ordinal{3, 0}
		}
		if got := r.Holders(g.Range); !slices.Equal(got, want) {
			t.Errorf("%s: the holders are %v", c.name, got)
		}
		if got := r.AllDisksLost(3); got != c.lost {
			t.Errorf("%s: AllDisksLost = %v", c.name, got)
		}
	}
}
