package ownership

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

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
