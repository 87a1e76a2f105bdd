package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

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

// joiner introduces broker o of a cluster that grows to n.
func (r *rig) joiner(o topology.Ordinal, n int) topology.SplitStart {
	info := infoOf(o, n)
	info.Epoch = 2
	r.step(PeerSeen{info})
	return topology.SplitStart{Ordinal: o, Disk: info.Disk, Run: info.Run, Size: n, Epoch: 2}
}

// present responds to the probes of broker o of n (R4).
func (r *rig) present(o topology.Ordinal, n int) {
	for _, call := range slices.Clone(r.calls) {
		if d, ok := call.Req.(topology.Digest); ok && call.To == o {
			info := infoOf(o, n)
			info.Epoch = 2
			r.answer(call, topology.Digest{Broker: info, Open: d.Open})
		}
	}
}

// O9: the leader of the range that contains a new broker's token splits it with one decision.
func TestO9Split(t *testing.T) {
	at := token.At(24, 5)
	r := member(t, 0, 3)
	r.see(1, 2)
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 7, HighWatermark: 7}, {Log: logAt(3), Layout: 12, End: 4, HighWatermark: 4}}
	ask := r.joiner(3, 4)
	r.ask(3, ask)
	if len(r.seals) > 0 {
		t.Fatal("the range is sealed before the new broker has answered during the attempt (R4)")
	}
	r.present(3, 4)
	c, p := must[topology.Propose](r, 1)
	if len(p.Next) != 2 || p.Next[0].Leader != 0 || p.Next[1].Leader != 3 || p.Next[1].Start != at {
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

// O9, R4: a split request is ignored if its broker is down, has restarted or is decommissioning.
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

// O9: nothing is sealed for a broker that does not respond, so writes do not wait for it.
func TestO9NewBrokerDoesNotAnswer(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	r.ask(3, r.joiner(3, 4))
	for _, call := range slices.Clone(r.calls) {
		if _, ok := call.Req.(topology.Digest); ok && call.To == 3 {
			r.step(Response{Call: call.ID, From: 3, Req: call.Req, Err: topology.ErrUnavailable})
		}
	}
	r.pass(100 * time.Millisecond)
	if len(r.seals) > 0 || len(r.m.proposer.attempts) > 0 {
		t.Fatalf("%d seals, %d attempts", len(r.seals), len(r.m.proposer.attempts))
	}
	r.ask(3, r.joiner(3, 4)) // it asks again
	r.present(3, 4)
	must[topology.Propose](r, 1)
}

// O9: if the new broker fails after the seal, the range continues unsplit.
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

// O10, R4: a leader replaces its decommissioning replicas.
func TestO10LeaderNamesNoDecommissioningBroker(t *testing.T) {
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
	if next.Range != g.Range || next.Reason != "drain" || len(next.Replicas) != 3 || r.m.size.namesDecommissioning(&next) {
		t.Fatalf("%+v", next)
	}
}

// O7: a broker makes one voluntary change at a time.
func TestO7OneDrainAtATime(t *testing.T) {
	r := member(t, 0, 4)
	r.see(1, 2, 3)
	r.step(Size{1, 2})
	if n := len(r.m.proposer.attempts); n != 1 {
		t.Fatalf("%d attempts are running, want 1", n)
	}
}

// O10: if no remaining replica takes over from a decommissioning leader, another broker does.
func TestO10OutsiderClosesADecommissioningBrokersRange(t *testing.T) {
	r := member(t, 0, 4)
	r.see(1, 2, 3)
	g := r.gen(1) // 3, 1, 2
	if _, ok := g.Replica(0); ok || g.Leader != 3 {
		t.Fatalf("%+v", g)
	}
	r.step(Size{3, 2})
	for _, other := range []topology.Generation{r.gen(0), r.gen(2), r.gen(3)} {
		other.Replicas = genesisOf(3).Next[0].Replicas // drained, so that this broker has nothing else to do
		r.ask(1, topology.Commit{Decision: after(other, ballot(9, 1), other.Leader)})
	}
	r.pass(3900 * time.Millisecond)
	if r.m.proposer.attempts[g.ID()] != nil {
		t.Fatal("broker 0 does not wait for the replicas, which have the internal logs")
	}
	r.pass(200 * time.Millisecond)
	if _, p := proposal(r, 2, g); p.Next[0].Leader != 0 || p.Next[0].Reason != "drain" || r.m.size.namesDecommissioning(&p.Next[0]) {
		t.Fatalf("%+v", p.Next[0])
	}
	leaving := member(t, 3, 4)
	leaving.step(Size{3, 2})
	leaving.see(0, 1, 2)
	leaving.step(PeerDown{1})
	leaving.pass(10 * time.Second)
	if len(leaving.seals) > 0 {
		t.Fatal("a leaver proposes itself")
	}
}

// O10, R4: a broker is released when all remaining brokers report that nothing names it. Reports under
// an earlier N, or from before their sender was down, do not count.
func TestO10ReleasedUnderTheNInForce(t *testing.T) {
	r := newRig(t, 3, 4)
	r.ask(0, topology.Commit{Decision: genesisOf(3)})
	released := func(want bool, when string) {
		t.Helper()
		if got := r.m.Released(); got != want {
			t.Fatalf("%s: released %v, want %v", when, got, want)
		}
	}
	tell := func(o topology.Ordinal, n int, epoch int64, leaving ...topology.Ordinal) {
		info := infoOf(o, n)
		info.Epoch = epoch
		r.ask(o, topology.Digest{Broker: info, Open: r.m.history.OpenIDs(), Pinned: leaving})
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
	r.ask(1, topology.Digest{Broker: info, Open: r.m.history.OpenIDs()[1:]})
	released(false, "one does not know all decisions")
}

// O10: decommissioning peers must report too, because one may stay and complete a decision that it
// accepted.
func TestO10ReleasedByThoseThatLeaveToo(t *testing.T) {
	r := newRig(t, 3, 5)
	r.ask(0, topology.Commit{Decision: genesisOf(3)})
	r.step(Size{3, 2})
	tell := func(o topology.Ordinal, leaving ...topology.Ordinal) {
		info := infoOf(o, 3)
		info.Epoch = 2
		r.step(PeerSeen{info})
		r.ask(o, topology.Digest{Broker: info, Open: r.m.history.OpenIDs(), Pinned: leaving})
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

// O10: a peer that stops while a generation names it still needs the ends of the decision that replaces it.
func TestO10StoppedReplicaIsAwaited(t *testing.T) {
	for name, pinned := range map[string][]topology.Ordinal{"still named": {4}, "released": nil} {
		r := newRig(t, 3, 5)
		r.ask(0, topology.Commit{Decision: genesisOf(3)})
		r.step(Size{3, 2})
		for _, o := range []topology.Ordinal{0, 1, 2, 4} {
			info := infoOf(o, 3)
			info.Epoch = 2
			r.step(PeerSeen{info})
			r.ask(o, topology.Digest{Broker: info, Open: r.m.history.OpenIDs(), Pinned: pinned})
		}
		r.step(PeerLeaving{Ordinal: 4})
		r.step(PeerDown{4})
		if got, want := r.m.Released(), pinned == nil; got != want {
			t.Errorf("broker 4 stopped when it was %s: Released = %t, want %t", name, got, want)
		}
	}
}
