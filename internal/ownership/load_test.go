package ownership

import (
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// soloGeneration returns a generation in the legacy single-node format.
func soloGeneration(v topology.Version, parents ...topology.GenerationID) topology.Generation {
	return topology.Generation{
		Range: token.Range{Start: token.Min, End: token.Min}, Version: v, Followers: []topology.Ordinal{},
		Replicas: []topology.Replica{{Ordinal: 0, Disk: diskOf(0)}}, Run: uuid.New(), Parents: parents, Tx: uuid.New(), ClusterSize: 1,
		Status: topology.StatusCommitted, Reason: "restart",
	}
}

func soloFolder(r *rig) []topology.Generation {
	g1 := soloGeneration(1)
	g4 := soloGeneration(4, g1.ID()) // versions may jump: they stay above what the logs hold
	r.kept = map[string][]byte{"g/cluster": clusterID[:]}
	for _, g := range []topology.Generation{g1, g4} {
		r.kept[string(idKey("g/gen/", g.ID()))] = encode(g)
	}
	return []topology.Generation{g1, g4}
}

// A legacy directory keeps its cluster id and generations. The start closes the last one with the ends
// of the logs (O15).
func TestTakeOver(t *testing.T) {
	r := newRig(t, 0, 1)
	old := soloFolder(r)
	r.states[old[1].ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 77, HighWatermark: 77}}
	r.start()
	for _, e := range r.out {
		if a, ok := e.(Apply); ok && a.Decision.Next[0].Version < 5 {
			t.Fatalf("a decision that never was, without ends, would cut logs: %+v", a.Decision)
		}
	}
	next := r.gen(0)
	if next.Version != 5 || next.Run != r.run || next.Parents[0] != old[1].ID() || !r.m.Routes()[0].Here {
		t.Fatalf("next is %+v", next)
	}
	if e, _ := r.m.history.ClosedBy(old[1].ID()).Ended(logAt(0)); e.End != 77 {
		t.Fatalf("the log ends at %d", e.End)
	}
	for range 2 {
		if got := r.m.Self(); got.Cluster != clusterID || got.New || len(r.m.Generations()) != 3 {
			t.Fatalf("%+v with %d generations", got, len(r.m.Generations()))
		}
		st, err := Load(r)
		if err != nil || len(st.Obsolete) != 0 {
			t.Fatalf("%v, %d keys of the old format are left", err, len(st.Obsolete))
		}
		r.m = NewMachine(r.m.cfg, st)
	}
}

// A single node continues with a new disk id, and stays above the versions in its logs if its ledger
// is lost (O16).
func TestClusterOfOne(t *testing.T) {
	r := newRig(t, 0, 1)
	if !r.m.Routes()[0].Here || r.gen(0).Version != 1 {
		t.Fatalf("%+v", r.m.Routes())
	}
	r.disk, r.run = named(0xd2, 0), named(0x41, 0)
	r.start()
	if g := r.gen(0); !r.m.Routes()[0].Here || g.Version != 2 || g.Replicas[0].Disk != r.disk {
		t.Fatalf("%+v", r.m.Routes())
	}
	cfg := r.m.cfg
	cfg.Above = 7
	r.m = NewMachine(cfg, State{})
	r.step(Tick{})
	if v := r.gen(0).Version; v != 8 {
		t.Fatalf("version %d over logs at 7", v)
	}
}

func TestLoadRefusesWhatIsDamaged(t *testing.T) {
	for key, value := range map[string]string{
		"g/cluster": "short",
		string(idKey(decisionPrefix, topology.Genesis)): `{"decision":{"closes":[],"next":[]}}`,
		string(idKey(promisePrefix, topology.Genesis)):  `{"accepted":{},"parts":2}`,
		"g/ends/x":               "[]",
		string(diskPrefix) + "x": "{",
	} {
		r := newRig(t, 1, 3)
		r.kept = map[string][]byte{key: []byte(value)}
		if _, err := Load(r); err == nil {
			t.Errorf("%q with %s is loaded", key, value)
		}
	}
}
