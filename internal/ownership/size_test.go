package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// R4: N goes by the highest epoch that was heard, and survives a restart with an older list, as decisions carry it.
func TestR4SizeGoesByEpoch(t *testing.T) {
	r := member(t, 1, 3)
	size := func(n int, epoch int64, want int) {
		t.Helper()
		r.step(Size{n, epoch})
		if got := r.m.n(); got != want {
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
	if got := r.m.n(); got != 12 {
		t.Errorf("after a restart %d brokers are in force", got)
	}
}

// O11: a broker that told its N before the first decision keeps to it until then, also when it starts with other settings, unless
// those come with a higher epoch and it has promised nothing yet.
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

// proposal takes the call to a broker that proposes to close g.
func proposal(r *rig, to topology.Ordinal, g topology.Generation) (Call, topology.Propose) {
	r.t.Helper()
	for {
		c, p := must[topology.Propose](r, to)
		if p.Closing[0].ID() == g.ID() {
			return c, p
		}
	}
}

// joiner makes broker o known to a rig of a cluster of n, with the epoch that asks for it.
func (r *rig) joiner(o topology.Ordinal, n int) topology.SplitStart {
	info := infoOf(o, n)
	info.Epoch = 2
	r.step(PeerSeen{info})
	return topology.SplitStart{Ordinal: o, Disk: info.Disk, Run: info.Run, Size: n, Epoch: 2}
}

// present answers, for broker o of n, the questions whether it is there (R4).
func (r *rig) present(o topology.Ordinal, n int) {
	for _, call := range slices.Clone(r.calls) {
		if d, ok := call.Req.(topology.Digest); ok && call.To == o {
			info := infoOf(o, n)
			info.Epoch = 2
			r.answer(call, topology.Digest{Broker: info, Open: d.Open})
		}
	}
}

// O9: the leader of the range that covers the token of a new broker closes it with one decision that holds both halves.
func TestO9Split(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 7, HighWatermark: 7}, {Log: logAt(2), Layout: 12, End: 4, HighWatermark: 4}}
	ask := r.joiner(3, 4)
	r.ask(3, ask)
	if len(r.seals) > 0 {
		t.Fatal("the range is sealed before the new broker has answered during the attempt (R4)")
	}
	r.present(3, 4)
	c, p := must[topology.Propose](r, 1)
	if len(p.Next) != 2 || p.Next[0].Leader != 0 || p.Next[1].Leader != 3 || p.Next[1].Start != token.OfOrdinal(3) {
		t.Fatalf("%+v", p.Next)
	}
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot, States: r.states[g.ID()]})
	_, a := must[topology.Accept](r, 1)
	d := a.Decision
	first, second := d.Next[0], d.Next[1]
	switch {
	case len(d.Closes) != 1 || d.Closes[0] != g.ID():
		t.Errorf("it closes %v", d.Closes)
	case first.Start != g.Start || first.End != second.Start || second.End != g.End:
		t.Errorf("%v and %v do not cover %v", first.Range, second.Range, g.Range)
	case first.Version != 2 || second.Version != 2 || first.ClusterSize != 4 || first.Epoch != 2:
		t.Errorf("%+v", first)
	case second.Run != runOf(3) || second.Replicas[0] != (topology.Replica{Ordinal: 3, Disk: diskOf(3)}):
		t.Errorf("O12, O15: %+v", second)
	case len(d.Ends) != 2:
		t.Errorf("ends %+v", d.Ends)
	}
	r.ask(1, topology.Commit{Decision: d})
	for _, e := range r.out { // the half that is led here begins where its own logs ended
		if o, ok := e.(Open); ok && o.Gen.ID() == first.ID() && (len(o.Begins) != 1 || o.Begins[0].End != 7) {
			t.Errorf("it begins at %+v", o.Begins)
		}
	}
}

// O9, R4: what a broker asks that does not answer, that came in another run, or that is none under the highest epoch, is not done.
func TestO9NoSplitForWhoIsNotThere(t *testing.T) {
	for name, change := range map[string]func(r *rig, s *topology.SplitStart){
		"another run":          func(_ *rig, s *topology.SplitStart) { s.Run = named(0x41, 3) },
		"it is down again":     func(r *rig, _ *topology.SplitStart) { r.step(PeerDown{3}) },
		"it has left":          func(r *rig, _ *topology.SplitStart) { r.step(PeerLeaving{Ordinal: 3}) },
		"N is smaller again":   func(r *rig, _ *topology.SplitStart) { r.step(Size{3, 3}) },
		"the range is its own": func(_ *rig, s *topology.SplitStart) { s.Ordinal = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			r := member(t, 0, 3)
			r.see(1, 2)
			s := r.joiner(3, 4)
			change(r, &s)
			r.ask(3, s)
			r.pass(100 * time.Millisecond)
			if len(r.seals) > 0 {
				t.Fatalf("%+v was sealed", r.seals[0].Gen.ID())
			}
		})
	}
}

// O9: for a broker that does not answer nothing is sealed, so nobody who writes waits for it.
func TestO9NewBrokerDoesNotAnswer(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	r.ask(3, r.joiner(3, 4))
	for _, call := range slices.Clone(r.calls) {
		if _, ok := call.Req.(topology.Digest); ok && call.To == 3 {
			r.step(Answered{Call: call.ID, From: 3, Req: call.Req, Err: topology.ErrUnavailable})
		}
	}
	r.pass(100 * time.Millisecond)
	if len(r.seals) > 0 || len(r.m.attempts) > 0 {
		t.Fatalf("%d seals, %d attempts", len(r.seals), len(r.m.attempts))
	}
	r.ask(3, r.joiner(3, 4)) // it asks again
	r.present(3, 4)
	must[topology.Propose](r, 1)
}

// O9: when the new broker is gone once the range is sealed, that goes on unsplit.
func TestO9SplitWithoutTheNewBroker(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	g := r.gen(0)
	r.ask(3, r.joiner(3, 4))
	r.present(3, 4)
	c, p := must[topology.Propose](r, 1)
	r.step(PeerDown{3})
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(leaderGrace)
	_, a := must[topology.Accept](r, 1)
	if d := a.Decision; len(d.Next) != 1 || d.Next[0].Range != g.Range || d.Next[0].Leader != 0 {
		t.Fatalf("%+v", d.Next)
	}
}

// O10, R4: a range that names a leaver is closed by its leader, and with replicas that stay.
func TestO10LeaderNamesNoLeavers(t *testing.T) {
	r := member(t, 0, 4)
	r.see(1, 2, 3)
	g := r.gen(0) // 0, 3, 1
	r.step(Size{3, 2})
	c, p := proposal(r, 3, g)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	c, p = proposal(r, 1, g)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(leaderGrace)
	_, a := must[topology.Accept](r, 1)
	next := a.Decision.Next[0]
	if next.Range != g.Range || next.Reason != "drain" || len(next.Replicas) != 3 || r.m.hasLeaver(&next) {
		t.Fatalf("%+v", next)
	}
}

// O10: the range of a leaver is closed by the next staying broker before it on the ring, which need not be a replica; the leaver
// itself proposes nothing.
func TestO10OutsiderClosesTheRangeOfALeaver(t *testing.T) {
	r := member(t, 0, 4)
	r.see(1, 2, 3)
	g := r.gen(1) // 3, 1, 2
	if _, ok := g.Replica(0); ok || g.Leader != 3 {
		t.Fatalf("%+v", g)
	}
	r.step(Size{3, 2})
	if _, p := proposal(r, 2, g); p.Next[0].Leader != 0 || p.Next[0].Reason != "drain" || r.m.hasLeaver(&p.Next[0]) {
		t.Fatalf("%+v", p.Next[0])
	}
	leaver := member(t, 3, 4)
	leaver.see(0, 1, 2)
	leaver.step(Size{3, 2})
	leaver.step(PeerDown{1})
	leaver.pass(10 * time.Second)
	if len(leaver.seals) > 0 {
		t.Fatal("a leaver proposes itself")
	}
}

// O11: broker 0 with an empty disk does not begin another cluster when N is 1 now, and others are there that are to leave.
func TestO11NoSecondCluster(t *testing.T) {
	r := newRig(t, 0, 1)
	r.size, r.epoch, r.kept = 1, 5, map[string][]byte{}
	r.start()
	r.pass(time.Second)
	r.step(PeerSeen{infoOf(1, 3)})
	r.pass(time.Second)
	r.step(PeerDown{1})
	r.pass(time.Minute)
	if len(r.m.order) > 0 {
		t.Fatal("it began another cluster")
	}
	r.ask(1, topology.Commit{Decision: genesisOf(3)})
	if r.m.cluster != clusterID || r.m.n() != 1 {
		t.Fatalf("cluster %v of %d brokers", r.m.cluster, r.m.n())
	}
}

// O13, O10: a broker with an empty disk takes a decision about its old one without the ends, which those that left took with
// them; one whose disk has a new id and still holds logs must know what to cut (P4).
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

// O12: the exception for a broker that is alone, which goes on with another disk, ends when there are others: a generation that
// named it alone may have been closed since, and it must not close it again.
func TestO12NotAloneAnyMore(t *testing.T) {
	r := newRig(t, 0, 3)
	r.disk, r.run = named(0xd2, 0), named(0x41, 0)
	r.start()
	r.see(1, 2)
	d := genesisOf(1)
	d.Ends, d.NoEnds = nil, true
	if got := r.ask(1, topology.Commit{Decision: d}).(topology.Committed); got.Outcome != topology.OutcomeAccepted {
		t.Fatalf("%+v", got)
	}
	r.pass(10 * time.Second)
	if len(r.seals) > 0 || len(r.m.closed) > 1 {
		t.Fatal("it closes what its old disk was in alone")
	}
}

// O10, R4: a leaver goes when all that stay have said, under the N that it goes by, that nothing names it. What they said under the
// N before does not count, also when their new N is known already, nor what they said before they went away and came back: they may
// have accepted a decision that names it.
func TestO10ReleasedUnderTheNInForce(t *testing.T) {
	r := newRig(t, 3, 4)
	r.ask(0, topology.Commit{Decision: genesisOf(3)})
	released := func(want bool, when string) {
		t.Helper()
		if got := r.m.Released(); got != want {
			t.Fatalf("%s: released %v, want %v", when, got, want)
		}
	}
	tell := func(o topology.Ordinal, n int, epoch int64, leavers ...topology.Ordinal) {
		info := infoOf(o, n)
		info.Epoch = epoch
		r.ask(o, topology.Digest{Broker: info, Open: r.m.open, Leavers: leavers})
	}
	r.see(0, 1, 2)
	for o := range topology.Ordinal(3) {
		tell(o, 4, 1)
	}
	r.step(Size{3, 2})
	for o := range topology.Ordinal(3) {
		info := infoOf(o, 3)
		info.Epoch = 2
		r.step(PeerSeen{info})
	}
	released(false, "they have the new N, and told who must stay under the old one")
	tell(0, 3, 2)
	tell(2, 3, 2)
	tell(1, 3, 2, 3)
	released(false, "a decision that names it was accepted")
	tell(1, 3, 2)
	released(true, "all have said so")
	r.step(PeerDown{1})
	info := infoOf(1, 3)
	info.Epoch = 2
	r.step(PeerSeen{info})
	released(false, "one came back and has said nothing yet")
	tell(1, 3, 2)
	released(true, "it has said so again")
	info.Epoch = 2
	r.ask(1, topology.Digest{Broker: info, Open: r.m.open[1:]})
	released(false, "one does not know all decisions")
}

// O10: a broker that is to leave may stay after all, and finish what it accepted before. So those that leave with it wait until that is decided.
func TestO10ReleasedByThoseThatLeaveToo(t *testing.T) {
	r := newRig(t, 3, 5)
	r.ask(0, topology.Commit{Decision: genesisOf(3)})
	r.step(Size{3, 2})
	tell := func(o topology.Ordinal, leavers ...topology.Ordinal) {
		info := infoOf(o, 3)
		info.Epoch = 2
		r.step(PeerSeen{info})
		r.ask(o, topology.Digest{Broker: info, Open: r.m.open, Leavers: leavers})
	}
	for o := range topology.Ordinal(3) {
		tell(o)
	}
	tell(4, 3)
	if r.m.Released() {
		t.Fatal("a broker went though another that leaves has accepted a decision that names it")
	}
	tell(4)
	if !r.m.Released() {
		t.Fatal("it stays though nothing names it")
	}
}
