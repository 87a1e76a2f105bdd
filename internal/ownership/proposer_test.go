package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// finish responds for one other replica of g, which holds no records, until g is decided.
func (r *rig) finish(g topology.Generation, with topology.Ordinal) topology.Decision {
	r.t.Helper()
	c, p := must[topology.Propose](r, with)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(leaderGrace)
	c, a := must[topology.Accept](r, with)
	r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
	if r.m.history.ClosedBy(g.ID()) == nil {
		r.t.Fatalf("%v is not decided", g.ID())
	}
	return a.Decision
}

// O3: a decision is final only once a majority has accepted it, and is then announced to all.
func TestO3AMajorityDecides(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, p := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(leaderGrace)
	c, a := must[topology.Accept](r, 2)
	if r.m.history.ClosedBy(g.ID()) != nil {
		t.Fatal("decided with the acceptance of one")
	}
	r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
	if r.m.history.ClosedBy(g.ID()) == nil {
		t.Fatal("not decided with the acceptances of two")
	}
	for _, o := range []topology.Ordinal{0, 2} {
		if _, told := must[topology.Commit](r, o); told.Decision.Tx != a.Decision.Tx {
			t.Errorf("broker %d is told %+v", o, told.Decision)
		}
	}
}

// O2: the accepted decision with the highest ballot is adopted, with its ends and transaction.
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

// F5, O2: a log with no writes in a generation ends where its span starts, though no promise lists it.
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

// O2, T3: a decision omits the logs of a topic that all promisers report as deleted.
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

// F9, O2: records above the highest high watermark are copied to a second promiser before the accept
// phase.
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
	if _, _, ok := call[topology.Accept](r, 2); ok || r.m.proposer.attempts[g.ID()] != nil {
		t.Fatal("the attempt goes on")
	}
	r.pass(time.Second)
	_, again := must[topology.Propose](r, 2)
	if again.Ballot.Compare(p.Ballot) <= 0 {
		t.Fatalf("ballot %v after %v (O4)", again.Ballot, p.Ballot)
	}
}

// F13: the proposer sends a replica the decisions that it lacks, oldest first, and proposes again.
func TestF13ProposerSendsTheChain(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	d2 := after(g, ballot(2, 0), 0)
	r.ask(0, topology.Commit{Decision: d2})
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, _ := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomeUnknown})
	for range len(r.m.Decisions()) {
		c, _ := must[topology.Commit](r, 2)
		r.answer(c, topology.Committed{Outcome: topology.OutcomeAccepted})
	}
	r.finish(d2.Next[0], 2)
}

// F21, P7: a replica that lost its log tail does not complete a quorum for a decision that would drop
// records known to be acknowledged.
func TestF21LostEndIsNotDecided(t *testing.T) {
	state := func(end, hw topology.Offset) []topology.LogState {
		return []topology.LogState{{Log: logAt(0), Layout: 12, End: end, HighWatermark: hw}}
	}
	r := member(t, 1, 3)
	g := r.gen(0)
	r.states[g.ID()] = state(5, 0)
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	c, p := must[topology.Propose](r, 2)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, States: state(8, 10)})
	r.pass(200 * time.Millisecond)
	if _, _, ok := call[topology.Accept](r, 2); ok {
		t.Fatal("decided below what is known to be acknowledged")
	}
	if _, _, ok := call[topology.Copy](r, 2); ok {
		t.Fatal("decided below what is known to be acknowledged")
	}
	c, _ = must[topology.Propose](r, 0)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, States: state(10, 10), WasLeader: true})
	_, a := must[topology.Accept](r, 2)
	if e, _ := a.Decision.Ended(logAt(0)); e.End != 10 {
		t.Fatalf("%+v", e)
	}
}

// F23, O4: a new round exceeds every round seen, even before a restart.
func TestF23RoundsGrow(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.promise(2, g, ballot(70, 2))
	r.start()
	r.see(0, 2)
	r.pass(2 * time.Second)
	if _, p := must[topology.Propose](r, 2); p.Ballot.Round <= 70 {
		t.Fatalf("round %d", p.Ballot.Round)
	}
}

// O1: a slow replica gets more time in each attempt.
func TestPatienceGrows(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	r.step(PeerLeaving{Ordinal: 0})
	for i := range 3 {
		c, _ := must[topology.Propose](r, 2)
		if want := time.Duration(i+1) * time.Second; c.Timeout != want {
			t.Fatalf("attempt %d waits %v", i, c.Timeout)
		}
		must[topology.Propose](r, 0)
		for at := r.now; r.now.Sub(at) < 30*time.Second; r.pass(10 * time.Millisecond) {
			if slices.ContainsFunc(r.calls, func(c Call) bool { _, ok := c.Req.(topology.Propose); return ok }) {
				break
			}
		}
	}
}

// O12: a promise no longer counts once its disk is replaced.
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
	if at := r.m.proposer.attempts[g.ID()]; at == nil || at.phase != proposing {
		t.Fatalf("it goes on with its own promise alone: %+v", at)
	}
	c, p = must[topology.Propose](r, 0)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, WasLeader: true})
	if at := r.m.proposer.attempts[g.ID()]; at == nil || at.phase == proposing {
		t.Errorf("two replicas have promised: %+v", at)
	}
}

// R4: no decision is made until a majority of the successor's replicas has responded.
func TestR4NamesThoseThatAnswered(t *testing.T) {
	r := member(t, 1, 2)
	r.see(0)
	info := infoOf(0, 2)
	info.Disk, info.Run = named(0xd2, 0), named(0x41, 0)
	r.step(PeerSeen{info})
	r.pass(time.Second) // the new broker never answers
	if r.m.history.ClosedBy(genesisOf(2).Next[0].ID()) != nil {
		t.Fatal("decided for a broker that has not answered")
	}
}

// F16, O12: the survivor of two replicas decides by itself only once the other's disk is known to be
// lost.
func TestF16SurvivorOfTwo(t *testing.T) {
	r := member(t, 1, 2)
	g := r.gen(0)
	r.see(0)
	r.step(PeerDown{0})
	r.pass(10 * time.Second)
	if len(r.seals) > 0 {
		t.Fatal("it closes a generation without a majority")
	}
	info := infoOf(0, 2)
	info.Disk, info.Run = named(0xd2, 0), named(0x41, 0)
	r.step(PeerSeen{info})
	r.pass(100 * time.Millisecond)
	// R4: the new broker is asked whether it is there.
	for {
		c, _, ok := call[topology.Digest](r, 0)
		if !ok {
			break
		}
		r.answer(c, topology.Digest{Broker: info})
	}
	if r.m.history.ClosedBy(g.ID()) == nil {
		t.Fatal("the survivor does not decide")
	}
	next := r.gen(0)
	if got, _ := next.Replica(0); next.Leader != 1 || got.Disk != info.Disk {
		t.Fatalf("next is %+v", next)
	}
}

// F16, O12: the survivor of two waits for the broker with the new disk, which would reject it if it
// were a restored copy.
func TestF16SurvivorNeedsAWitness(t *testing.T) {
	r := member(t, 1, 2)
	g := r.gen(0)
	r.see(0)
	r.step(PeerDown{0})
	r.m.disks.supersede(topology.Replica{Ordinal: 0, Disk: infoOf(0, 2).Disk})
	r.pass(10 * time.Second)
	if r.m.history.ClosedBy(g.ID()) != nil {
		t.Fatal("it decides alone")
	}
}

// F16: superseded disks lower the quorum only while they are a minority.
func TestF16Need(t *testing.T) {
	for _, tc := range []struct{ n, superseded, want int }{
		{1, 0, 1}, {1, 1, 1}, {2, 0, 2}, {2, 1, 1}, {2, 2, 2}, {3, 0, 2}, {3, 1, 2}, {3, 2, 2}, {3, 3, 2},
	} {
		r := newRig(t, 0, 3)
		g := topology.Generation{}
		for i := range tc.n {
			rep := topology.Replica{Ordinal: topology.Ordinal(i + 1), Disk: named(0xe0, topology.Ordinal(i))}
			g.Replicas = append(g.Replicas, rep)
			if i < tc.superseded {
				r.m.disks.supersede(rep)
			}
		}
		if got := r.m.members.quorum(&g); got != tc.want {
			t.Errorf("%d replicas, %d superseded: need %d, want %d", tc.n, tc.superseded, got, tc.want)
		}
	}
}

// F20, P8: polls start when the longest lease that a promiser granted has expired, plus 10% for drift,
// or immediately if the old leader has promised.
func TestF20PollsFrom(t *testing.T) {
	polls := func(from topology.Ordinal, p topology.Promise, leaving bool) time.Duration {
		r := member(t, 1, 3)
		g := r.gen(0)
		r.leaseLeft = 100 * time.Millisecond
		r.see(0, 2)
		if leaving {
			r.step(PeerLeaving{Ordinal: 0})
		} else {
			r.ask(0, topology.StepDown{Generation: g.ID()})
		}
		c, req := must[topology.Propose](r, from)
		p.Outcome, p.Ballot = topology.OutcomePromised, req.Ballot
		r.answer(c, p)
		if from != 0 {
			r.pass(leaderGrace)
		}
		c, a := must[topology.Accept](r, from)
		r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
		return r.m.Routes()[0].PollsFrom.Sub(r.now)
	}
	for _, tc := range []struct {
		name    string
		from    topology.Ordinal
		p       topology.Promise
		leaving bool
		want    time.Duration
	}{
		{"the other follower granted longer", 2, topology.Promise{LeaseMS: 500}, false, 550 * time.Millisecond},
		{"this one granted longer", 2, topology.Promise{LeaseMS: 50}, false, 110 * time.Millisecond},
		{"the leader promised", 0, topology.Promise{WasLeader: true}, false, 0},
		{"the leader promised and waited for one before it", 0, topology.Promise{WasLeader: true, LeaseMS: 900}, false, 990 * time.Millisecond},
		{"the leader promised in another run", 0, topology.Promise{LeaseMS: 900}, false, 990 * time.Millisecond},
		{"goodbye of a leader that has not promised", 2, topology.Promise{LeaseMS: 500}, true, 550 * time.Millisecond},
		{"goodbye of a leader that has", 0, topology.Promise{WasLeader: true}, true, 0},
	} {
		if got := polls(tc.from, tc.p, tc.leaving); got != tc.want {
			t.Errorf("%s: polls from %v, want %v", tc.name, got, tc.want)
		}
	}
}

// P8: a proposer that adopts a decision does not know the granted leases, and waits for a full one.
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

// P8: a quorum of promises briefly waits for that of a live leader.
func TestP8WaitsForTheLeader(t *testing.T) {
	setup := func() (*rig, Call, topology.Propose) {
		r := member(t, 1, 3)
		r.see(0, 2)
		r.step(PeerLeaving{Ordinal: 0})
		c, p := must[topology.Propose](r, 2)
		r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, LeaseMS: 900})
		if _, _, ok := call[topology.Accept](r, 2); ok {
			t.Fatal("it does not wait")
		}
		c, p = must[topology.Propose](r, 0)
		return r, c, p
	}
	r, c, p := setup()
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, WasLeader: true})
	must[topology.Accept](r, 2)
	r, _, _ = setup()
	r.pass(60 * time.Millisecond)
	must[topology.Accept](r, 2)
}

// O2: a planned change includes the tail of a healthy replica that promises late, but waits only so long.
func TestO2PlannedChangeAwaitsHealthyReplicas(t *testing.T) {
	for _, responds := range []bool{true, false} {
		r := member(t, 0, 4)
		r.see(1, 2, 3)
		g := r.gen(0) // 0, 3, 1
		r.step(Health{Sync: 100 * time.Millisecond})
		r.pass(maxSettleTime)
		r.step(Size{3, 2})
		late, _ := proposal(r, 3, g)
		c, p := proposal(r, 1, g)
		promise := topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot}
		r.answer(c, promise)
		r.pass(500 * time.Millisecond)
		if r.m.proposer.attempts[g.ID()].phase != proposing {
			t.Fatal("the ends were chosen without the third replica")
		}
		if responds {
			r.answer(late, promise)
		} else {
			r.pass(time.Second)
		}
		must[topology.Accept](r, 1)
	}
}
