package ownership

import (
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// F7, O11: genesis needs all brokers to be new and to agree on N. Only ordinal 0 proposes it.
func TestF7Genesis(t *testing.T) {
	fresh := func(o topology.Ordinal, size int, isNew bool) topology.BrokerInfo {
		i := infoOf(o, size)
		i.Cluster, i.New = uuid.Nil, isNew
		return i
	}
	for _, tc := range []struct {
		name  string
		self  topology.Ordinal
		other topology.BrokerInfo // the last one to answer
		want  bool
	}{
		{"all agree", 0, fresh(2, 3, true), true},
		{"another N", 0, fresh(2, 6, true), false},
		{"one is not new", 0, fresh(2, 3, false), false},
		{"not ordinal 0", 1, fresh(2, 3, true), false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRig(t, tc.self, 3)
			first := fresh(1-tc.self, 3, true)
			r.step(PeerSeen{first})
			r.pass(2 * time.Second)
			if _, _, ok := call[topology.Propose](r, first.Ordinal); ok {
				t.Fatal("proposed before all were seen")
			}
			r.step(PeerSeen{tc.other})
			for range 20 {
				r.pass(20 * time.Millisecond)
				for _, info := range []topology.BrokerInfo{first, tc.other} {
					if c, _, ok := call[topology.Digest](r, info.Ordinal); ok {
						r.answer(c, topology.Digest{Broker: info})
					}
				}
			}
			if _, _, ok := call[topology.Propose](r, 2); ok != tc.want {
				t.Fatalf("proposed is %v", ok)
			}
		})
	}
}

// F7, O11: a replica promises genesis for only one replica set.
func TestF7GenesisAmongOthers(t *testing.T) {
	r := newRig(t, 1, 3)
	g := topology.Generation{Replicas: []topology.Replica{{Ordinal: 0, Disk: diskOf(0)}, {Ordinal: 1, Disk: diskOf(1)}}, ClusterSize: 3}
	g.Range.Start, g.Range.End = topology.Genesis.Start, topology.Genesis.Start
	if p := r.promise(0, g, ballot(1, 0)); p.Outcome != topology.OutcomePromised {
		t.Fatalf("%+v", p)
	}
	if r.m.Self().New {
		t.Fatal("a broker that has promised counts as new")
	}
	g.Replicas[0].Disk = named(0xd2, 0)
	if p := r.promise(0, g, ballot(9, 0)); p.Outcome != topology.OutcomeFailed {
		t.Fatalf("promised among others: %+v", p)
	}
}

// F7, F10, P5: a disk that gets a new id between promise and decision restarts genesis with that id.
func TestF10GenesisOfADiskWithANewID(t *testing.T) {
	r := newRig(t, 0, 3)
	begun := func() (topology.Propose, bool) {
		r.calls = nil
		for o := range topology.Ordinal(2) {
			i := infoOf(o+1, 3)
			i.Cluster, i.New = uuid.Nil, true
			r.step(PeerSeen{i})
		}
		for range 200 {
			r.pass(20 * time.Millisecond)
			for o := range topology.Ordinal(2) {
				i := infoOf(o+1, 3)
				i.Cluster, i.New = uuid.Nil, true
				if c, _, ok := call[topology.Digest](r, o+1); ok {
					r.answer(c, topology.Digest{Broker: i})
				}
			}
			if _, p, ok := call[topology.Propose](r, 2); ok {
				return p, true
			}
		}
		return topology.Propose{}, false
	}
	if p, ok := begun(); !ok || p.Closing[0].Replicas[0].Disk != r.disk {
		t.Fatalf("%v: %+v", ok, p)
	}
	r.start()
	if r.m.Self().New {
		t.Fatal("a promise was forgotten by the disk that gave it")
	}
	r.disk = named(0xd2, 0)
	r.start()
	if !r.m.Self().New {
		t.Error("a disk that nobody knows has promised something")
	}
	for k := range r.kept {
		if strings.HasPrefix(k, promisePrefix) {
			t.Errorf("%x is kept", k)
		}
	}
	if p, ok := begun(); !ok || p.Closing[0].Replicas[0].Disk != r.disk {
		t.Fatalf("with a new id, %v: %+v", ok, p)
	}
}

// O12, P5: a disk that gets a new id before genesis counts as new, and drops its earlier promise.
func TestF7NewDiskIDBeforeGenesis(t *testing.T) {
	r := newRig(t, 1, 3)
	g := topology.Generation{Replicas: []topology.Replica{{Ordinal: 0, Disk: diskOf(0)}, {Ordinal: 1, Disk: diskOf(1)}}, ClusterSize: 3}
	g.Range.Start, g.Range.End = topology.Genesis.Start, topology.Genesis.Start
	r.promise(0, g, ballot(1, 0))
	r.start()
	if r.m.Self().New {
		t.Fatal("a promise is forgotten by a restart")
	}
	r.disk = named(0xd2, 1)
	r.start()
	if !r.m.Self().New {
		t.Fatal("it is not new")
	}
	g.Replicas[1].Disk = r.disk
	if p := r.promise(0, g, ballot(2, 0)); p.Outcome != topology.OutcomePromised {
		t.Fatalf("%+v", p)
	}
}

// O11: ordinal 0 with an empty disk and N = 1 creates no cluster while decommissioning brokers report
// one.
func TestO11NoSecondCluster(t *testing.T) {
	r := newRig(t, 0, 1)
	r.size, r.epoch, r.kept = 1, 5, map[string][]byte{}
	r.start()
	r.pass(time.Second)
	r.step(PeerSeen{infoOf(1, 3)})
	r.pass(time.Second)
	r.step(PeerDown{1})
	r.pass(time.Minute)
	if len(r.m.Decisions()) > 0 {
		t.Fatal("it began another cluster")
	}
	r.ask(1, topology.Commit{Decision: genesisOf(3)})
	if r.m.history.Cluster() != clusterID || r.m.size.n() != 1 {
		t.Fatalf("cluster %v of %d brokers", r.m.history.Cluster(), r.m.size.n())
	}
}

// O11: after N shrinks to 1, an empty ordinal 0 briefly waits for such reports. A process pause
// restarts the wait.
func TestO11AloneAfterAMoment(t *testing.T) {
	r := newRig(t, 0, 3)
	r.pass(10 * time.Second)
	r.step(Size{N: 1, Epoch: 2})
	began := func() bool { return len(r.m.Decisions()) > 0 }
	r.pass(2 * time.Second)
	r.now = r.now.Add(10 * time.Second) // SIGSTOP, and SIGCONT
	r.pass(2 * time.Second)
	if began() {
		t.Error("it begins a cluster before others could tell it of theirs")
	}
	r.pass(2 * time.Second)
	if !began() {
		t.Error("nobody is there, and it does not begin")
	}
}

// P8: no lease precedes genesis, so no broker delays group polls.
func TestGenesisWaitsForNoLease(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	for _, route := range r.m.Routes() {
		if route.Here && route.PollsFrom.After(r.now) {
			t.Errorf("groups wait for %v", route.PollsFrom.Sub(r.now))
		}
	}
}
