package ownership

import (
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// R4: the N with the highest epoch wins. Decisions carry it, so it survives a restart with an older
// list.
func TestR4SizeGoesByEpoch(t *testing.T) {
	r := member(t, 1, 3)
	size := func(n int, epoch int64, want int) {
		t.Helper()
		r.step(Size{n, epoch})
		if got := r.m.size.n(); got != want {
			t.Errorf("after %d with epoch %d, %d brokers are in force, want %d", n, epoch, got, want)
		}
	}
	size(6, 3, 6)
	size(3, 2, 6) // older
	size(4, 3, 6) // the same epoch: the larger one
	size(4, 4, 4)
	info := infoOf(0, 12)
	info.Epoch = 7
	r.step(PeerSeen{info})
	r.see(2) // which has an older one still
	if self := r.m.Self(); self.Size != 12 || self.Epoch != 7 {
		t.Errorf("it tells %d brokers with epoch %d", self.Size, self.Epoch)
	}
	d := after(r.gen(0), ballot(2, 0), 0)
	d.Next[0].ClusterSize, d.Next[0].Epoch = 12, 7
	r.ask(0, topology.Commit{Decision: d})
	r.run = named(0x41, 1)
	r.start()
	if got := r.m.size.n(); got != 12 {
		t.Errorf("after a restart %d brokers are in force", got)
	}
}

// O11: a reported N holds until genesis, even across a restart, unless a higher epoch comes before any
// promise.
func TestO11SizeIsKeptUntilGenesis(t *testing.T) {
	r := newRig(t, 1, 3)
	info := infoOf(0, 3)
	info.New, info.Cluster = true, topology.BrokerInfo{}.Cluster
	r.step(PeerSeen{info})
	r.ask(0, topology.Digest{Broker: info})
	tells := func(n int, epoch int64) {
		t.Helper()
		if got := r.m.Self(); got.Size != n || got.Epoch != epoch {
			t.Fatalf("it tells %d brokers with epoch %d, want %d and %d", got.Size, got.Epoch, n, epoch)
		}
	}
	r.size = 4
	r.start()
	tells(3, 1)
	r.step(Size{6, 2})
	tells(6, 2)
	r.ask(0, topology.Commit{Decision: genesisOf(3)})
	tells(6, 2)

	r = newRig(t, 1, 3)
	r.step(PeerSeen{info})
	r.ask(0, topology.Digest{Broker: info})
	g := topology.Generation{ClusterSize: 3}
	for o := range topology.Ordinal(3) {
		g.Replicas = append(g.Replicas, topology.Replica{Ordinal: o, Disk: diskOf(o)})
	}
	g.Start, g.End = topology.Genesis.Start, topology.Genesis.Start
	if p := r.promise(0, g, ballot(1, 0)); p.Outcome != topology.OutcomePromised {
		t.Fatalf("%+v", p)
	}
	r.step(Size{6, 2})
	tells(3, 1)
	r.ask(0, topology.Commit{Decision: genesisOf(3)})
	tells(6, 2)
}

// F7, O11: a broker keeps the N that it reported to the proposer after a restart with another one.
func TestF7ToldSizeIsKept(t *testing.T) {
	r := newRig(t, 1, 3)
	i := infoOf(0, 3)
	i.Cluster, i.New = uuid.Nil, true
	if d := r.ask(0, topology.Digest{Broker: i}).(topology.Digest); !d.Broker.New || d.Broker.Size != 3 {
		t.Fatalf("%+v", d)
	}
	r.size = 6
	r.start()
	if s := r.m.Self().Size; s != 3 {
		t.Fatalf("N is %d after it was told as 3", s)
	}
}
