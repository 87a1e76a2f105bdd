package ownership

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// O2, F3: accepting a ballot is a promise of it, also where a lower one was promised before.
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

// O1, F13: a replica that knows a later generation of the range never promises for an earlier one, known or not.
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

// told notes what replication is told, in order.
type told struct {
	logs
	list []string
}

func (o *told) Seal(topology.Generation, topology.Ballot) { o.list = append(o.list, "seal") }
func (o *told) Open(topology.Generation, []topology.LogEnd, time.Time) {
	o.list = append(o.list, "open")
}

// O1, F25: a generation that was promised before a restart is sealed before it is open, so that no append comes in between.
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
	if err := runner.carryOut(t.Context(), r.out[i]); err != nil || !slices.Equal(order.list, []string{"seal", "open"}) {
		t.Errorf("replication was told %v: %v", order.list, err)
	}
}

// O5: what is persisted is durable before anything follows from it.
func TestO5PersistWaitsForTheDisk(t *testing.T) {
	kept := &memory{rig: rig{kept: map[string][]byte{}}}
	runner, err := New(RunnerConfig{
		Machine: Config{Size: 3, Rand: rand.New(rand.NewPCG(1, 2))}, Ledger: kept, Peers: line{}, Replication: &logs{},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := runner.carryOut(t.Context(), Persist{Puts: []KV{refusedKV()}}); err != nil || kept.synced != 1 {
		t.Errorf("%d changes were synced: %v", kept.synced, err)
	}
}

// O3: a decision holds once a majority has accepted it, not before; then it is told to all.
func TestO3AMajorityDecides(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, p := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(leaderGrace)
	c, a := must[topology.Accept](r, 2)
	if r.m.closed[g.ID()] != nil {
		t.Fatal("decided with the acceptance of one")
	}
	r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
	if r.m.closed[g.ID()] == nil {
		t.Fatal("not decided with the acceptances of two")
	}
	for _, o := range []topology.Ordinal{0, 2} {
		if _, told := must[topology.Commit](r, o); told.Decision.Tx != a.Decision.Tx {
			t.Errorf("broker %d is told %+v", o, told.Decision)
		}
	}
}

// O5: an acceptance is persisted before it is answered.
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

// O14: of three brokers two are enough to serve a range, whoever of them starts first.
func TestO14TwoOfThreeStart(t *testing.T) {
	r := member(t, 0, 3)
	g := r.gen(0)
	r.run = named(0x41, 0)
	r.start()
	r.pass(2 * time.Second)
	if len(r.calls) > 0 || !strings.Contains(r.m.Info()[0].Waits, "broker 1: down") {
		t.Errorf("alone it asks %v and waits for %q", r.calls, r.m.Info()[0].Waits)
	}
	r.see(1)
	r.finish(g, 1)
	if !r.m.Routes()[0].Here || r.m.Info()[0].Waits != "" {
		t.Errorf("%+v", r.m.Info()[0])
	}
}

// silence is a peer that takes calls and never answers.
type silence struct{ line }

func (silence) ReadBrokerIsUp(ctx context.Context, _, _ topology.Ordinal) (bool, error) {
	<-ctx.Done()
	return false, ctx.Err()
}

// O14: a call to a peer that hangs ends by itself.
func TestO14CallsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := New(RunnerConfig{
			Machine: Config{Size: 3, Rand: rand.New(rand.NewPCG(1, 2))}, Ledger: &memory{}, Peers: silence{}, Replication: &logs{},
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		r.call(ctx, Call{ID: 7, To: 1, Req: topology.AskUp{About: 2}, Timeout: time.Second})
		if a, ok := r.next(); !ok || a.(Answered).Call != 7 || ctx.Err() != nil {
			t.Errorf("the call ended with %+v, and the hour with %v", a, ctx.Err())
		}
	})
}

// O16: what joins two ranges has a version above both.
func TestO16JoinIsAboveBoth(t *testing.T) {
	r := member(t, 0, 3)
	a, b := r.gen(0), r.gen(1)
	b.Version = 7
	for _, next := range [][]topology.Generation{r.m.joined(&a, &b, "join"), r.m.joined(&b, &a, "join")} {
		if next[0].Version != 8 {
			t.Errorf("version %d after %d and %d", next[0].Version, a.Version, b.Version)
		}
	}
}

// O12: the promise of a replica whose disk is replaced before the decision counts no more: the new one knows nothing of it.
func TestO12ReplacedWhileItIsDecided(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, p := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	info := infoOf(2, 3)
	info.Disk, info.Run = named(0xd2, 2), named(0x41, 2)
	r.step(PeerSeen{info})
	r.pass(2 * leaderGrace)
	if at := r.m.attempts[g.ID()]; at == nil || at.phase != proposing {
		t.Fatalf("it goes on with its own promise alone: %+v", at)
	}
	c, p = must[topology.Propose](r, 0)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, WasLeader: true})
	if at := r.m.attempts[g.ID()]; at == nil || at.phase == proposing {
		t.Errorf("two replicas have promised: %+v", at)
	}
}

// O12: the highest start number of a disk is remembered over restarts of those who saw it, so a copy from before is known.
func TestO12StartsAreRemembered(t *testing.T) {
	r := member(t, 0, 3)
	info := infoOf(1, 3)
	info.Start = 5
	r.step(PeerSeen{info})
	r.start()
	info.Start, info.Run = 4, named(0x41, 1)
	if err := r.m.Admit(info); !errors.Is(err, ErrRestoredCopy) {
		t.Errorf("a copy is admitted: %v", err)
	}
	info.Start = 6
	if err := r.m.Admit(info); err != nil {
		t.Errorf("the next start is refused: %v", err)
	}
}

// O11: a decision of another cluster is not taken in.
func TestO11DecisionOfAnotherCluster(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	d := after(g, ballot(2, 0), 0)
	d.Cluster = named(0xc2, 0)
	if c := r.ask(0, topology.Commit{Decision: d}).(topology.Committed); c.Outcome != topology.OutcomeFailed || r.m.closed[g.ID()] != nil {
		t.Errorf("%+v", c)
	}
}

// P8: who finishes the decision of another does not know what leases its promisers told, and waits for the longest.
func TestP8FinishedForAnother(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, p := must[topology.Propose](r, 2)
	accepted := after(g, ballot(1, 1), 1)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, Accepted: &accepted})
	r.pass(leaderGrace)
	c, a := must[topology.Accept](r, 2)
	r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
	if route := r.m.Routes()[0]; a.Decision.Tx != accepted.Tx || !route.Here || route.PollsFrom.Sub(r.now) != 1100*time.Millisecond {
		t.Errorf("polls are served in %v: %+v", route.PollsFrom.Sub(r.now), route)
	}
}

// O8: a natural leader does not come back under a leader that has just come itself.
func TestO8ReturnsUnderAStableLeader(t *testing.T) {
	r := member(t, 0, 3)
	r.ask(1, topology.Commit{Decision: after(r.gen(0), ballot(2, 1), 1)})
	r.pass(time.Minute)
	r.see(1, 2)
	r.pass(2900 * time.Millisecond)
	if len(r.seals) > 0 {
		t.Fatal("it comes back at once")
	}
	r.pass(200 * time.Millisecond)
	if _, p := must[topology.Propose](r, 1); p.Next[0].Leader != 0 || p.Next[0].Reason != "return" {
		t.Errorf("%+v", p.Next[0])
	}
}

// R4: a natural leader whose natural replicas are all there, and are not those named, names them. What a proposal tells of N
// counts too.
func TestR4NaturalReplicasAreNamed(t *testing.T) {
	r := newRig(t, 0, 3)
	first := genesisOf(3)
	r.ask(0, topology.Commit{Decision: first})
	g := r.gen(1) // of 1: nothing is promised for what is led here
	r.ask(1, topology.Propose{Closing: []topology.Generation{g}, Ballot: ballot(2, 1), Size: 4, Epoch: 2})
	if n := r.m.n(); n != 4 {
		t.Fatalf("%d brokers are in force", n)
	}
	r.size, r.epoch = 4, 2
	r.see(1, 2, 3)
	r.pass(3100 * time.Millisecond)
	_, p := proposal(r, 1, r.gen(0))
	if p.Next[0].Reason != "replicas" || !slices.Equal(p.Next[0].Followers, []topology.Ordinal{3, 1}) {
		t.Errorf("%+v", p.Next[0])
	}
}

// O2, T3: decisions forget the logs of deleted topics, once all who promise know that: else they would grow for ever.
func TestO2DeletedTopicsAreForgotten(t *testing.T) {
	for _, known := range []bool{true, false} {
		r := member(t, 1, 3)
		r.ask(0, topology.Commit{Decision: after(r.gen(0), ballot(2, 0), 0,
			topology.LogEnd{Log: logAt(0), Layout: 12, End: 10}, topology.LogEnd{Log: logAt(1), Layout: 12, End: 5})})
		g := r.gen(0)
		r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 10, Gone: true}, {Log: logAt(1), Layout: 12, End: 5}}
		r.see(0, 2)
		r.step(PeerLeaving{Ordinal: 0})
		c, p := must[topology.Propose](r, 2)
		r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, States: []topology.LogState{
			{Log: logAt(0), Layout: 12, End: 10, Gone: known}, {Log: logAt(1), Layout: 12, End: 5},
		}})
		r.pass(leaderGrace)
		_, a := must[topology.Accept](r, 2)
		if _, ok := a.Decision.Ended(logAt(0)); ok == known {
			t.Errorf("known by all: %v, and the decision has %+v", known, a.Decision.Ends)
		}
		if e, _ := a.Decision.Ended(logAt(1)); e.End != 5 {
			t.Errorf("a log that lives ends at %d", e.End)
		}
	}
}
