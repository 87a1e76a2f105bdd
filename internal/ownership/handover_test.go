package ownership

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// F22, O8: a leader that cannot write or lacks a quorum asks the first live follower, and closes its
// generation itself if that has no effect.
func TestF22LeaderGivesUp(t *testing.T) {
	for _, ev := range []func(id topology.GenerationID) Event{
		func(id topology.GenerationID) Event { return LostMajority{id} },
		func(id topology.GenerationID) Event { return CannotWrite{id, "disk on fire"} },
	} {
		r := member(t, 0, 3)
		g := r.gen(0)
		r.see(1, 2)
		r.pass(time.Second)
		r.step(ev(g.ID()))
		if _, s := must[topology.StepDown](r, 1); s.Generation != g.ID() {
			t.Fatalf("%+v", s)
		}
		if len(r.seals) > 0 {
			t.Fatal("it does not wait for the follower")
		}
		r.pass(1100 * time.Millisecond)
		r.finish(g, 2)
	}
}

// O8: a leader that lost both followers continues when they return.
func TestO8LostMajorityComesBack(t *testing.T) {
	r := member(t, 0, 3)
	g := r.gen(0)
	r.step(LostMajority{g.ID()})
	r.see(1, 2)
	r.step(LostMajority{g.ID()})
	r.pass(3 * time.Second)
	if _, _, ok := call[topology.StepDown](r, 1); ok || len(r.seals) > 0 {
		t.Fatal("it closes its generation")
	}
}

// O8: a goodbye asks the first live follower, and is complete when no candidate is left.
func TestO8Goodbye(t *testing.T) {
	r := member(t, 0, 3)
	g := r.gen(0)
	r.see(1, 2)
	r.step(Leave{})
	must[topology.StepDown](r, 1)
	if r.m.Left() {
		t.Fatal("it has left while it leads")
	}
	r.ask(1, topology.Commit{Decision: after(g, ballot(5, 1), 1)})
	if !r.m.Left() {
		t.Fatal("others lead, and it has not left")
	}
	alone := member(t, 0, 3)
	alone.step(Leave{})
	if !alone.m.Left() {
		t.Fatal("it waits for nobody")
	}
}

// O8: a late goodbye does not affect a new incarnation, and a broker that proposes itself is not
// stopping.
func TestO8LateGoodbye(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	r.step(PeerLeaving{0, named(0x41, 0)})
	r.pass(100 * time.Millisecond)
	if len(r.seals) > 0 {
		t.Fatal("the goodbye of another run counts")
	}
	b := ballot(2, 0)
	r.step(PeerLeaving{Ordinal: 0})
	r.ask(0, topology.Propose{Closing: []topology.Generation{r.gen(2)}, Next: []topology.Generation{{Leader: 0}}, Ballot: b})
	if r.m.members.peers[0].stopping {
		t.Fatal("one who proposes itself counts as leaving")
	}
}
