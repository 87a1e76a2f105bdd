package ownership

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// O2, F3: accepting a ballot also promises it, even after a promise for a lower one.
func TestO2AcceptingIsAPromise(t *testing.T) {
	r := member(t, 2, 3)
	g := r.gen(0)
	r.promise(0, g, ballot(2, 0))
	if a := r.accept(1, g, after(g, ballot(5, 1), 1)); a.Outcome != topology.OutcomeAccepted {
		t.Fatalf("%+v", a)
	}
	if p := r.promise(0, g, ballot(3, 0)); p.Outcome != topology.OutcomeHigher || p.Ballot != ballot(5, 1) {
		t.Errorf("a lower ballot was promised: %+v", p)
	}
	if a := r.accept(0, g, after(g, ballot(4, 0), 0)); a.Outcome != topology.OutcomeHigher {
		t.Errorf("a lower ballot was accepted: %+v", a)
	}
}

// O1, F13: a replica that knows a later generation of the range never promises for an earlier one.
func TestO1LaterGenerationIsKnown(t *testing.T) {
	r := member(t, 1, 3)
	old := r.gen(0)
	r.ask(0, topology.Commit{Decision: after(old, ballot(2, 0), 0)})
	for what, start := range map[string]func(g *topology.Generation){
		"it was closed here":                func(*topology.Generation) {},
		"what it lay in was split long ago": func(g *topology.Generation) { g.Start++ },
	} {
		g := old
		start(&g)
		if p := r.promise(2, g, ballot(9, 2)); p.Outcome != topology.OutcomeClosed || len(p.Known) == 0 {
			t.Errorf("%s: %+v", what, p)
		}
	}
}

// told records the calls to replication, in order.
type told struct {
	logs
	list []string
}

func (o *told) Seal(topology.Generation, topology.Ballot) { o.list = append(o.list, "seal") }
func (o *told) Open(topology.Generation, []topology.LogEnd, time.Time) {
	o.list = append(o.list, "open")
}

// O1, F25: a generation promised before a restart is sealed before it opens, so no append slips in.
func TestO1RestartSealsFirst(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.promise(2, g, ballot(4, 2))
	r.start()
	i := slices.IndexFunc(r.out, func(e Effect) bool { o, ok := e.(Open); return ok && o.Gen.ID() == g.ID() })
	if i < 0 || r.out[i].(Open).Promised != ballot(4, 2) {
		t.Fatalf("effects are %v", r.out)
	}
	order := &told{}
	runner, err := New(RunnerConfig{
		Machine: Config{Size: 3, Rand: rand.New(rand.NewPCG(1, 2))}, Ledger: &memory{}, Peers: line{}, Replication: order,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := runner.execute(t.Context(), r.out[i]); err != nil || !slices.Equal(order.list, []string{"seal", "open"}) {
		t.Errorf("replication was told %v: %v", order.list, err)
	}
}

// O5: a promise is persisted before the seal and the response, and survives a restart.
func TestO5PromiseIsPersistedFirst(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.out = nil
	r.promise(2, g, ballot(4, 2))
	if p, s := find[Persist](r.out), find[Seal](r.out); p < 0 || s < p || find[Reply](r.out) < s {
		t.Fatalf("effects are %v", r.out)
	}
	r.start()
	if p := r.promise(0, g, ballot(3, 0)); p.Outcome != topology.OutcomeHigher || p.Ballot != ballot(4, 2) {
		t.Fatalf("a lower ballot is promised after a restart: %+v", p)
	}
}

// O5: an acceptance is persisted before the response.
func TestO5AcceptanceIsPersistedFirst(t *testing.T) {
	r := member(t, 2, 3)
	g := r.gen(0)
	r.promise(1, g, ballot(2, 1))
	r.out = nil
	r.accept(1, g, after(g, ballot(2, 1), 1))
	if p, answer := find[Persist](r.out), find[Reply](r.out); p < 0 || answer < p {
		t.Errorf("effects are %v", r.out)
	}
}

// F1, O12: a broker with a new disk neither promises nor accepts for a generation that names its old one.
func TestF1NewDiskDoesNotVote(t *testing.T) {
	r := newRig(t, 0, 3)
	r.disk = named(0xd2, 0)
	r.start()
	r.ask(1, topology.Commit{Decision: genesisOf(3)})
	g := r.gen(0)
	if p := r.promise(2, g, ballot(5, 2)); p.Outcome != topology.OutcomeNotReplica {
		t.Fatalf("promised: %+v", p)
	}
	if a := r.accept(2, g, after(g, ballot(5, 2), 2)); a.Outcome != topology.OutcomeNotReplica {
		t.Fatalf("accepted: %+v", a)
	}
	if find[Open](r.out) >= 0 || find[Seal](r.out) >= 0 {
		t.Fatal("a broker with another disk takes part")
	}
}

// F3, O2: accepting without a prior promise seals the generation and excludes lower ballots.
func TestF3LowerBallotAfterAcceptance(t *testing.T) {
	r := member(t, 2, 3)
	g := r.gen(0)
	if a := r.accept(1, g, after(g, ballot(2, 1), 1)); a.Outcome != topology.OutcomeAccepted {
		t.Fatalf("%+v", a)
	}
	if len(r.seals) != 1 || !r.m.Routes()[0].Sealed {
		t.Fatal("accepting did not seal")
	}
	for range 2 { // also after a restart (O5)
		if a := r.accept(0, g, after(g, ballot(1, 0), 0)); a.Outcome != topology.OutcomeHigher || a.Ballot.Compare(ballot(2, 1)) < 0 {
			t.Fatalf("a lower ballot overwrote: %+v", a)
		}
		if p := r.promise(0, g, ballot(1, 0)); p.Outcome != topology.OutcomeHigher {
			t.Fatalf("a lower ballot was promised: %+v", p)
		}
		p := r.promise(0, g, ballot(3, 0))
		if p.Outcome != topology.OutcomePromised || p.Accepted == nil || p.Accepted.Ballot != ballot(2, 1) {
			t.Fatalf("the promise does not tell what was accepted: %+v", p)
		}
		r.start()
		if len(r.seals) == 0 {
			t.Fatal("not sealed after a restart")
		}
	}
}

// F8, O1: a promise is sent only when every append in flight is durable or dropped.
func TestF8PromiseWaitsForTheSeal(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.holdSeal = true
	req := topology.Propose{Closing: []topology.Generation{g}, Ballot: ballot(2, 2)}
	if resp := r.ask(2, req); resp != nil {
		t.Fatalf("answered %+v before it was sealed", resp)
	}
	id := r.id
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 4, HighWatermark: 3}}
	// A seal of a lower ballot says nothing.
	r.step(Sealed{Gen: g.ID(), Ballot: ballot(1, 0), States: nil})
	if r.replies[id] != nil {
		t.Fatal("answered with the seal of another ballot")
	}
	r.sealed(r.seals[0])
	p, _ := r.replies[id].(topology.Promise)
	if p.Outcome != topology.OutcomePromised || len(p.States) != 1 || p.States[0].End != 4 {
		t.Fatalf("%+v", p)
	}
}

// F8: after a seal, only the promised ballot may append.
func TestF8OnlyThePromisedBallotCopies(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.promise(2, g, ballot(5, 2))
	for b, want := range map[topology.Ballot]topology.Outcome{ballot(4, 0): topology.OutcomeHigher, ballot(6, 0): topology.OutcomeFailed} {
		if c := r.ask(0, topology.Copy{Closing: g.ID(), Ballot: b}).(topology.Copied); c.Outcome != want {
			t.Errorf("copy at %v: %+v", b, c)
		}
	}
	if find[Fetch](r.out) >= 0 {
		t.Fatal("it fetches for a ballot that it did not promise")
	}
	if resp := r.ask(2, topology.Copy{Closing: g.ID(), Ballot: ballot(5, 2)}); resp != nil || find[Fetch](r.out) < 0 {
		t.Fatalf("copy: %v", resp)
	}
	id := r.id
	// A higher ballot ends it.
	r.promise(0, g, ballot(7, 0))
	if c := r.replies[id].(topology.Copied); c.Outcome != topology.OutcomeHigher {
		t.Fatalf("%+v", c)
	}
}

// F23, O4: a repeated ballot gets the same response. Another incarnation's ballot is a different one.
func TestF23EqualBallot(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 4, HighWatermark: 3}}
	first := r.promise(2, g, ballot(2, 2))
	r.states[g.ID()] = nil
	again := r.promise(2, g, ballot(2, 2))
	if fmt.Sprint(first) != fmt.Sprint(again) || again.Outcome != topology.OutcomePromised {
		t.Fatalf("%+v and %+v", first, again)
	}
	lower := ballot(2, 2)
	lower.Run = uuid.UUID{1}
	if p := r.promise(2, g, lower); p.Outcome != topology.OutcomeHigher {
		t.Fatalf("another run: %+v", p)
	}
}
