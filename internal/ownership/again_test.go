package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// P4: after a restart each range's decisions are applied again, also where another range went through many generations:
// a crash may have come between their Persist and their Apply.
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

// P4: a replica that slept through many generations, and crashes when it has heard of them, cuts its tail when it is back.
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

// P2: a follower that tells again and again that it does not know a generation is sent its decision once.
func TestBehindSendsOnce(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	for v := range 20 {
		r.ask(2, topology.Commit{Decision: after(r.gen(0), ballot(uint64(v+2), 2), 2)})
	}
	r.calls = nil
	for range 50 {
		r.step(Behind{Peer: 0, Gen: r.gen(0).ID()})
	}
	if n := len(r.m.peers[0].owed); n > 1 {
		t.Fatalf("%d decisions wait to be sent", n)
	}
}

// O8: a natural leader that has given a range up because it cannot lead it does not take it back at once.
func TestO8NoReturnAtOnce(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	r.pass(10 * time.Second)
	own := slices.IndexFunc(r.m.open, func(id topology.GenerationID) bool { g := r.m.gens[id]; return r.m.leads(&g) })
	g := r.gen(own)
	r.step(CannotWrite{Gen: g.ID(), Why: "EIO"})
	must[topology.StepDown](r, g.Followers[0])
	back := func() time.Duration { // how long until it closes the generation of the follower
		t.Helper()
		now := r.gen(own)
		for from := r.now; r.now.Sub(from) < 5*time.Minute; r.pass(10 * time.Millisecond) {
			if slices.ContainsFunc(r.seals, func(s Seal) bool { return s.Gen.ID() == now.ID() }) {
				return r.now.Sub(from)
			}
		}
		t.Fatal("it never comes back")
		return 0
	}
	last := time.Duration(0)
	for i := range 4 {
		r.ask(g.Followers[0], topology.Commit{Decision: after(r.gen(own), ballot(uint64(100*i+99), g.Followers[0]), g.Followers[0])})
		took := back()
		if took < 2*time.Second || took < last*3/2 {
			t.Fatalf("it comes back after %v, the time before after %v", took, last)
		}
		last = took
		r.ask(g.Followers[0], topology.Commit{Decision: after(r.gen(own), ballot(uint64(100*i+100), 1), 1)})
	}
}

// F21, P7: a replica that lost the end of its log, as its file came back shorter, does not make a majority for a decision that
// ends the log there, where others know that more was acknowledged.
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

// O1: a replica that is slow to answer is given more time at each attempt.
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

// O7: where attempts take longer than others wait, as with very many logs on busy brokers, those who preempt each other wait twice as long each
// time, until one is left to finish. Nobody waits so long for a broker that is gone.
func TestO7ThoseWhoContendWaitLonger(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	g := r.gen(0)
	wait := func() time.Duration { return r.m.notBefore[g.ID()].Sub(r.now) }
	for n := range 8 {
		from := topology.Ordinal(1 + n%2)
		r.promise(from, g, ballot(uint64(n+2), from))
		least := r.m.cfg.FinishWait << min(n, maxHoldOff)
		if got := wait(); got < least || got > 3*least {
			t.Fatalf("after %d promises others are left %v, want %v to %v", n+1, got, least, 3*least)
		}
	}
	r.step(PeerDown{1})
	if wait() <= 3*r.m.cfg.FinishWait {
		t.Error("the wait for a broker that is there is over, as another has gone")
	}
	r.step(PeerDown{2})
	if got := wait(); got > 3*r.m.cfg.FinishWait {
		t.Errorf("still %v for a broker that is gone", got)
	}
}
