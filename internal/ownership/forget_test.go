package ownership

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// O13: where a decision ended the logs is forgotten when what followed it is closed too, and each replica of what it closed or made has cut
// its logs: one that is away, knows less, or has yet to cut may ask for it.
func TestO13EndsAreForgotten(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	var made []topology.Decision
	for round := range 4 {
		end := topology.LogEnd{Log: logAt(0), Layout: 24, End: topology.Offset(round + 1)}
		d := after(r.gen(0), ballot(uint64(round+2), 0), 0, end)
		r.ask(1, topology.Commit{Decision: d})
		made = append(made, d)
	}
	cut := func() (txs []uuid.UUID) {
		for _, e := range r.out {
			if a, ok := e.(Apply); ok {
				txs = append(txs, a.Decision.Tx)
			}
		}
		return txs
	}
	left := func() int {
		t.Helper()
		r.pass(2 * time.Second)
		n, keys := 0, 0
		for _, d := range r.m.order {
			n += len(d.Ends)
		}
		for k := range r.kept {
			if strings.HasPrefix(k, endsPrefix) {
				keys++
			}
		}
		if n != keys { // one log each
			t.Errorf("the ends of %d decisions are in memory, those of %d on disk", n, keys)
		}
		return n
	}
	tell := func(o topology.Ordinal, open []topology.GenerationID, cut bool) {
		r.ask(o, topology.Digest{Broker: infoOf(o, 3), Open: open, Cut: cut})
	}
	want := func(n int, when string) {
		t.Helper()
		if got := left(); got != n {
			t.Errorf("%s: the ends of %d decisions are kept, want %d", when, got, n)
		}
	}
	before := slices.Clone(r.m.open)
	before[0].Version--

	tell(1, r.m.open, true)
	tell(2, r.m.open, true)
	want(4, "this broker has yet to cut")
	r.step(LogsCut{cut()})
	tell(2, r.m.open, false)
	want(4, "another has yet to cut")
	tell(2, before, true)
	want(4, "another does not know the last decision")
	tell(2, r.m.open, true)
	r.step(PeerDown{2})
	want(4, "another is away")
	r.see(2)
	want(4, "it came back and has said nothing yet")
	tell(2, r.m.open, true)
	want(1, "all have cut")
	if d := r.m.made[r.m.open[0]]; len(d.Ends) != 1 || d.Tx != made[3].Tx {
		t.Errorf("the last decision is kept without its ends: %+v", d)
	}

	r.start()
	if txs := cut(); !slices.Contains(txs, made[3].Tx) || slices.Contains(txs, made[2].Tx) {
		t.Errorf("after a start %v are applied again", txs)
	}
	want(1, "after a start")
}

// After a power failure with flush=interval, a broker has a new disk id but still its old logs.
func TestO13EndsAreKeptForANewDiskID(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	g := r.gen(0)
	r.ask(1, topology.Digest{Broker: infoOf(1, 3), Open: r.m.open, Cut: true})
	r.step(PeerDown{2})
	r.m.supersede(topology.Replica{Ordinal: 2, Disk: infoOf(2, 3).Disk})
	if r.m.allCut(&g) {
		t.Error("the ends may be dropped while the broker is away")
	}
	p := r.m.peers[2]
	p.up, p.info.Disk, p.open, p.cut = true, uuid.UUID{99}, r.m.open, true
	if !r.m.allCut(&g) {
		t.Error("the ends are kept after the broker has truncated its logs")
	}
}
