package ownership

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// The scenarios are those of docs/internals/protocol-scenarios.md, by their numbers.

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

// F1.4, O12: the leader names the new disk of a replica that is back, in the next generation.
func TestF1LeaderNamesTheNewDisk(t *testing.T) {
	r := member(t, 0, 3)
	r.see(2)
	info := infoOf(1, 3)
	info.Disk, info.Run = named(0xd2, 1), named(0x41, 1)
	r.step(PeerSeen{info})
	g := r.gen(0)
	r.finish(g, 2)
	next := r.gen(0)
	if got, _ := next.Replica(1); got.Disk != info.Disk || next.Version != g.Version+1 || next.Reason != "new disk" {
		t.Fatalf("next is %+v", next)
	}
	if err := r.m.Admit(infoOf(1, 3)); !errors.Is(err, ErrSuperseded) {
		t.Fatalf("the old disk is admitted: %v", err)
	}
}

// finish answers what the machine asks one other replica of g, as a replica with nothing of its own would, until it is
// decided.
func (r *rig) finish(g topology.Generation, with topology.Ordinal) topology.Decision {
	r.t.Helper()
	c, p := must[topology.Propose](r, with)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(leaderGrace)
	c, a := must[topology.Accept](r, with)
	r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
	if r.m.closed[g.ID()] == nil {
		r.t.Fatalf("%v is not decided", g.ID())
	}
	return a.Decision
}

// F2, O15: a broker that restarts does not lead in its old generation: it closes it and opens the next, which is persisted
// before it is opened (O3).
func TestF2OneRun(t *testing.T) {
	r := member(t, 0, 3)
	if !r.m.Routes()[0].Here {
		t.Fatal("the named run does not lead")
	}
	r.run = named(0x41, 0)
	r.start()
	if r.m.Routes()[0].Here {
		t.Fatal("another run leads the old generation")
	}
	g := r.gen(0)
	r.see(1, 2)
	r.out = nil
	r.finish(g, 1)
	next := r.gen(0)
	if !r.m.Routes()[0].Here || next.Run != r.run || next.Version != 2 || next.Reason != "restart" {
		t.Fatalf("next is %+v", next)
	}
	// The last Persist before the Open holds the decision.
	kept := false
	for _, e := range r.out {
		switch e := e.(type) {
		case Persist:
			for _, kv := range e.Puts {
				kept = kept || string(kv.Key) == string(idKey(decisionPrefix, g.ID()))
			}
		case Apply, Open:
			if !kept {
				t.Fatalf("%T comes before the decision is persisted", e)
			}
		}
	}
}

// F3, O2: a replica that accepted a ballot without ever promising accepts nothing lower afterwards, and promises nothing
// lower; accepting seals.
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

// O5: a promise is persisted before it is answered and before anything is sealed, and holds after a restart.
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

// F5, O2: a log that nobody wrote in a generation ends where its stretch begins, though no promiser holds anything of it;
// logs of promises join those of the decision before.
func TestF5EndsAreCarried(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.ask(0, topology.Commit{Decision: after(g, ballot(2, 0), 0, topology.LogEnd{Log: logAt(0), Layout: 12, Start: 3, End: 10})})
	g2 := r.gen(0)
	r.states[g2.ID()] = []topology.LogState{{Log: logAt(1), Layout: 12, End: 2, HighWatermark: 2}}
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	d := r.finish(g2, 2)
	if e, _ := d.Ended(logAt(0)); e.End != 10 || e.Start != 3 {
		t.Fatalf("log 0 ends at %+v", e)
	}
	if e, _ := d.Ended(logAt(1)); e.End != 2 {
		t.Fatalf("log 1 ends at %+v", e)
	}
}

// O2: the decision that was accepted with the highest ballot is taken over, with its ends and its transaction.
func TestO2TakesOverTheHighestAccepted(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	low := after(g, ballot(2, 0), 0, topology.LogEnd{Log: logAt(0), Layout: 12, End: 7})
	high := after(g, ballot(3, 2), 2, topology.LogEnd{Log: logAt(0), Layout: 12, End: 5})
	r.accept(0, g, low)
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	r.pass(time.Second)
	c, p := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, Accepted: &high})
	r.pass(leaderGrace)
	c, a := must[topology.Accept](r, 2)
	if a.Decision.Tx != high.Tx || a.Decision.Ends[0].End != 5 || a.Decision.Ballot != p.Ballot {
		t.Fatalf("it asks to accept %+v", a.Decision)
	}
	r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
	if next := r.gen(0); next.Leader != 2 || next.Tx != high.Tx {
		t.Fatalf("next is %+v", next)
	}
}

// F7, O11: genesis needs all brokers, new, of the same N, and only ordinal 0 proposes it.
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

// F7, O11: who has promised a genesis among some brokers promises none among others.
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

// F7, F10, P5: a disk that takes a new id between the promise and the decision begins genesis again, with that id.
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

// O12, P5: a disk that took a new id before the first decision is new: what it promised as another one, nobody can finish.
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

// F7, O11: a broker that told its N to the proposer keeps to it after a restart with another one.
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

// F8, O1: a promise is answered only when all that was in flight is durable or dropped.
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

// F8: after a seal only the ballot that is promised may add anything.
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

// F9, O2: what lies above the highest high watermark is made durable at a second promiser, as a piece that begins there,
// before anybody is asked to accept.
func TestF9CopyAboveTheHighWatermark(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{
		{Log: logAt(0), Layout: 12, End: 9, HighWatermark: 5}, // 2 has only 2 of it
		{Log: logAt(1), Layout: 12, End: 4, HighWatermark: 4}, // all of it is on a majority
		{Log: logAt(2), Layout: 12, End: 6, HighWatermark: 1}, // 2 has 8
	}
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, p := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, States: []topology.LogState{
		{Log: logAt(0), Layout: 12, End: 2}, {Log: logAt(2), Layout: 12, End: 8, HighWatermark: 3},
	}})
	r.pass(leaderGrace)
	c, cp := must[topology.Copy](r, 2)
	if want := (topology.Piece{Log: logAt(0), Layout: 12, From: 5, To: 9, Source: 1}); len(cp.Pieces) != 1 || cp.Pieces[0] != want {
		t.Fatalf("2 copies %+v", cp.Pieces)
	}
	i := find[Fetch](r.out)
	if i < 0 {
		t.Fatal("1 fetches nothing")
	}
	f := r.out[i].(Fetch)
	if want := (topology.Piece{Log: logAt(2), Layout: 12, From: 6, To: 8, Source: 2}); len(f.Pieces) != 1 || f.Pieces[0] != want {
		t.Fatalf("1 copies %+v", f.Pieces)
	}
	r.step(Fetched{Gen: g.ID(), Ballot: f.Ballot})
	if _, _, ok := call[topology.Accept](r, 2); ok {
		t.Fatal("asked to accept before all is durable")
	}
	r.answer(c, topology.Copied{Outcome: topology.OutcomeCopied, Ballot: p.Ballot})
	_, a := must[topology.Accept](r, 2)
	if e, _ := a.Decision.Ended(logAt(0)); e.End != 9 {
		t.Fatalf("log 0 ends at %d", e.End)
	}
}

// F9: a copy that fails leaves nothing decided.
func TestF9FailedCopy(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 9}}
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, p := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(leaderGrace)
	c, _ = must[topology.Copy](r, 2)
	r.answer(c, topology.Copied{Outcome: topology.OutcomeFailed})
	if _, _, ok := call[topology.Accept](r, 2); ok || r.m.attempts[g.ID()] != nil {
		t.Fatal("the attempt goes on")
	}
	r.pass(time.Second)
	_, again := must[topology.Propose](r, 2)
	if again.Ballot.Compare(p.Ballot) <= 0 {
		t.Fatalf("ballot %v after %v (O4)", again.Ballot, p.Ballot)
	}
}

// F12, O16: the version of a child is one above its parent; a decision that says otherwise is refused.
func TestF12Versions(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	d := after(g, ballot(2, 0), 0)
	d.Next[0].Version = g.Version
	if c := r.ask(0, topology.Commit{Decision: d}).(topology.Committed); c.Outcome != topology.OutcomeFailed {
		t.Fatalf("%+v", c)
	}
}

// F13, P2: a decision is taken in only after the one that made what it closes, with the ends that a replica needs.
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

// F13: the proposer sends a replica what it lacks, oldest first, and then asks again.
func TestF13ProposerSendsTheChain(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	d2 := after(g, ballot(2, 0), 0)
	r.ask(0, topology.Commit{Decision: d2})
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, _ := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomeUnknown})
	for range len(r.m.order) {
		c, _ := must[topology.Commit](r, 2)
		r.answer(c, topology.Committed{Outcome: topology.OutcomeAccepted})
	}
	r.finish(d2.Next[0], 2)
}
