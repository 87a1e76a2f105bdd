package ownership

import (
	"fmt"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// P4: a restart applies every range's decisions again, because a crash may have come between Persist
// and Apply.
func TestRestartAppliesAllRanges(t *testing.T) {
	r := member(t, 1, 3)
	last := map[topology.GenerationID]bool{}
	for i := range 3 {
		versions := 2
		if i > 0 {
			versions = 60
		}
		for v := range versions {
			g := r.gen(i)
			r.ask(2, topology.Commit{Decision: after(g, ballot(uint64(v+2), 2), 2)})
			if v == versions-1 {
				last[g.ID()] = true
			}
		}
	}
	r.out = nil
	r.run = named(0x41, 1)
	r.start()
	for _, e := range r.out {
		if a, ok := e.(Apply); ok {
			delete(last, a.Decision.Closes[0])
		}
	}
	if len(last) > 0 {
		t.Fatalf("not applied again: %v", last)
	}
}

// P4: a replica that learns many missed generations and then crashes truncates its tail after the
// restart.
func TestRestartAppliesWhatWasSleptThrough(t *testing.T) {
	r := member(t, 1, 3)
	first := r.gen(0)
	for v := range 60 {
		r.ask(2, topology.Commit{Decision: after(r.gen(0), ballot(uint64(v+2), 2), 2)})
	}
	r.run = named(0x41, 1)
	r.start()
	if !slices.ContainsFunc(r.out, func(e Effect) bool {
		a, ok := e.(Apply)
		return ok && a.Decision.Closes[0] == first.ID()
	}) {
		t.Fatal("the decision that ends the tail is not applied again")
	}
}

// O11: a decision of another cluster is rejected.
func TestO11DecisionOfAnotherCluster(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	d := after(g, ballot(2, 0), 0)
	d.Cluster = named(0xc2, 0)
	if c := r.ask(0, topology.Commit{Decision: d}).(topology.Committed); c.Outcome != topology.OutcomeFailed || r.m.history.ClosedBy(g.ID()) != nil {
		t.Errorf("%+v", c)
	}
}

// F12, O16: a decision is rejected unless a child's version is one above its parent's.
func TestF12Versions(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	d := after(g, ballot(2, 0), 0)
	d.Next[0].Version = g.Version
	if c := r.ask(0, topology.Commit{Decision: d}).(topology.Committed); c.Outcome != topology.OutcomeFailed {
		t.Fatalf("%+v", c)
	}
}

// F13, P2: a decision is committed only after its parent, and with the ends that a replica needs.
func TestF13ParentsFirst(t *testing.T) {
	r := member(t, 2, 3)
	g := r.gen(0)
	d2 := after(g, ballot(2, 1), 1, topology.LogEnd{Log: logAt(0), Layout: 12, End: 10})
	d3 := after(d2.Next[0], ballot(3, 0), 0, topology.LogEnd{Log: logAt(0), Layout: 12, End: 20})
	if c := r.ask(0, topology.Commit{Decision: d3}).(topology.Committed); c.Outcome != topology.OutcomeUnknown || c.Have != 1 {
		t.Fatalf("%+v", c)
	}
	if p := r.promise(0, d2.Next[0], ballot(9, 0)); p.Outcome != topology.OutcomeUnknown || p.Have != 1 {
		t.Fatalf("a generation that is not known is promised: %+v", p)
	}
	bare := d2
	bare.Ends, bare.NoEnds = nil, true
	if c := r.ask(0, topology.Commit{Decision: bare}).(topology.Committed); c.Outcome != topology.OutcomeUnknown {
		t.Fatalf("a replica took a decision without its ends: %+v", c)
	}
	r.out = nil
	for _, d := range []topology.Decision{d2, d3, d2} { // P4: each is applied before what follows is opened
		if c := r.ask(0, topology.Commit{Decision: d}).(topology.Committed); c.Outcome != topology.OutcomeAccepted {
			t.Fatalf("%+v", c)
		}
	}
	var order []string
	for _, e := range r.out {
		switch e := e.(type) {
		case Apply:
			order = append(order, "apply")
		case Open:
			order = append(order, "open")
			if len(e.Begins) != 1 {
				t.Fatalf("begins %v", e.Begins)
			}
		}
	}
	if len(order) != 4 || order[0] != "apply" || order[1] != "open" || order[2] != "apply" || order[3] != "open" {
		t.Fatalf("effects: %v", order)
	}
	// O1: a generation that is closed is answered with what closed it, and never promised.
	p := r.promise(1, g, ballot(99, 1))
	if p.Outcome != topology.OutcomeClosed || len(p.Known) != 2 || p.Known[0].Tx != d2.Tx {
		t.Fatalf("%+v", p)
	}
	if a := r.accept(1, g, after(g, ballot(99, 1), 1)); a.Outcome != topology.OutcomeClosed {
		t.Fatalf("%+v", a)
	}
}

// O13, O10: an empty disk commits a decision about its predecessor without ends. A disk that has a new
// id but still holds logs needs them (P4).
func TestO13EndsForAnEmptyDisk(t *testing.T) {
	for above, want := range map[topology.Version]topology.Outcome{0: topology.OutcomeAccepted, 1: topology.OutcomeUnknown} {
		r := newRig(t, 1, 3)
		r.disk, r.above = named(0xd2, 1), above
		r.start()
		d := genesisOf(3)
		r.ask(0, topology.Commit{Decision: d})
		next := after(r.gen(0), ballot(2, 0), 0)
		next.Ends, next.NoEnds = nil, true
		if got := r.ask(0, topology.Commit{Decision: next}).(topology.Committed); got.Outcome != want {
			t.Errorf("logs up to version %d: %v, want %v", above, got.Outcome, want)
		}
	}
}

// O13: an accepted or committed decision with thousands of ends is stored in parts and loads intact.
func TestO13ManyEnds(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	acceptedEnds := func(b topology.Ballot) []topology.LogEnd {
		p, err := r.m.rpc.restore(r.promise(2, g, b))
		if err != nil {
			t.Fatal(err)
		}
		return p.(topology.Promise).Accepted.Ends
	}
	var ends []topology.LogEnd
	for p := range topology.Partition(4000) {
		ends = append(ends, topology.LogEnd{Log: logAt(p), Layout: 12288, Start: 1, End: topology.Offset(p) * 1e12})
	}
	d := after(g, ballot(2, 0), 0, ends...)
	r.accept(0, g, d)
	r.start()
	if !slices.Equal(acceptedEnds(ballot(3, 2)), ends) {
		t.Fatal("the ends of what was accepted are not what they were")
	}
	// One that has fewer ends leaves none of the old ones behind.
	d.Ballot, d.Ends = ballot(4, 0), ends[:500]
	r.accept(0, g, d)
	r.start()
	if n := len(acceptedEnds(ballot(5, 2))); n != 500 {
		t.Fatalf("%d ends", n)
	}
	r.ask(0, topology.Commit{Decision: d})
	r.start()
	if got := r.m.history.ClosedBy(g.ID()); fmt.Sprint(got.Ends) != fmt.Sprint(d.Ends) {
		t.Fatal("the ends of the decision are not what they were")
	}
	for k := range r.kept {
		if len(k) > 10 && (k[:10] == promisePrefix || k[:10] == acceptedPrefix[:10]) {
			t.Errorf("key %q is left", k)
		}
	}
}

// O13: a replica takes the ends that a decision lacks from its own acceptance, also after a restart.
// Those of another transaction were never decided.
func TestO13EndsComeFromTheAcceptance(t *testing.T) {
	for _, same := range []bool{true, false} {
		r := member(t, 2, 3)
		g := r.gen(0)
		accepted := after(g, ballot(2, 1), 1, topology.LogEnd{Log: logAt(0), Layout: 12, End: 10})
		r.accept(1, g, accepted)
		r.run = named(0x41, 2)
		r.start()

		decided := accepted
		decided.Ends, decided.NoEnds, decided.Ballot = nil, true, ballot(3, 0)
		if !same {
			decided = after(g, ballot(3, 0), 0)
			decided.NoEnds = true
		}
		r.ask(0, topology.Commit{Decision: decided})
		got := r.m.history.ClosedBy(g.ID())
		if same && (got == nil || got.NoEnds || !slices.Equal(got.Ends, accepted.Ends)) || !same && got != nil {
			t.Errorf("same transaction: %v; committed %+v", same, got)
		}
	}
}

// A broker that has kept its logs restarts while it fetches the history. With a new database, it must get
// past a folded decision. With the one that the decision names, it has forgotten decisions, and must not.
func TestO13FoldAfterARestartDuringCatchUp(t *testing.T) {
	for _, newDatabase := range []bool{true, false} {
		r := newRig(t, 1, 3)
		r.above = 2
		if newDatabase {
			r.disk = named(0xd2, 1)
		}
		r.start()
		r.ask(0, topology.Commit{Decision: genesisOf(3)})
		st, err := Load(r)
		if err != nil {
			t.Fatal(err)
		}
		r.former = InferFormer(st, topology.Replica{Ordinal: 1, Disk: r.disk}, nil, func(token.Range) bool { return true })
		r.start()

		fold := topology.Decision{Ballot: ballot(2, 0), Cluster: clusterID, NoEnds: true, Pruned: true}
		for _, g := range r.m.history.Open() {
			fold.Closes = append(fold.Closes, g.ID())
			fold.Next = append(fold.Next, after(*g, fold.Ballot, 0).Next...)
		}
		fold.Tx = fold.Next[0].Tx
		outcome := r.ask(0, topology.Commit{Decision: fold}).(topology.Committed).Outcome
		if accepted := outcome == topology.OutcomeAccepted; accepted != newDatabase {
			t.Errorf("new database %t: the outcome is %v", newDatabase, outcome)
		}
	}
}
