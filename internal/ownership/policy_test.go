package ownership

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// F1.4, O12: the leader names a returning replica's new disk in the next generation.
func TestF1LeaderNamesTheNewDisk(t *testing.T) {
	r := member(t, 0, 3)
	r.see(2)
	info := infoOf(1, 3)
	info.Disk, info.Run = named(0xd2, 1), named(0x41, 1)
	r.step(PeerSeen{info})
	r.ask(1, topology.Digest{Broker: info, Open: r.m.history.OpenIDs()})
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

// F2, O15: a restarted leader closes its old generation, and persists the next one before opening it
// (O3).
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

// O14: any two of three brokers can serve a range, in either start order.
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

// F22, O8: a silent leader is down if the other follower agrees.
func TestF22SilentLeader(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.see(0, 2)
	r.step(LeaderSilent{g.ID(), true})
	c, q := must[topology.AskUp](r, 2)
	if q.About != 0 {
		t.Fatalf("%+v", q)
	}
	r.answer(c, topology.Up{Up: true})
	r.pass(40 * time.Millisecond)
	if len(r.seals) > 0 {
		t.Fatal("it takes over though the other follower sees the leader")
	}
	r.pass(100 * time.Millisecond)
	c, _ = must[topology.AskUp](r, 2)
	r.answer(c, topology.Up{Up: false})
	d := r.finish(g, 2)
	if d.Next[0].Reason != "failover" {
		t.Fatalf("%+v", d.Next[0])
	}
	// The same question asked of a follower.
	other := member(t, 2, 3)
	other.see(0, 1)
	if up := other.ask(1, topology.AskUp{About: 0}).(topology.Up); !up.Up {
		t.Fatal("a leader that is up is told down")
	}
	other.step(LeaderSilent{g.ID(), true})
	if up := other.ask(1, topology.AskUp{About: 0}).(topology.Up); up.Up {
		t.Fatal("a silent leader is told up")
	}
}

// F22, O8: a restarted leader is down for its old generation. The second follower waits for the first.
func TestF22AnotherRun(t *testing.T) {
	for self, want := range map[topology.Ordinal]bool{1: true, 2: false} {
		r := member(t, self, 3)
		r.see(3 - self)
		info := infoOf(0, 3)
		info.Run = named(0x41, 0)
		r.step(PeerSeen{info})
		r.pass(100 * time.Millisecond)
		if len(r.seals) > 0 {
			t.Errorf("broker %d does not leave it to the one that has restarted", self)
		}
		r.pass(100 * time.Millisecond)
		if got := len(r.seals) > 0; got != want {
			t.Errorf("broker %d takes over: %v", self, got)
		}
	}
}

// Broker 3 leads two ranges. It is cut off from brokers 1 and 4, but still reaches broker 0.
func TestO8EachRangeAsksItsOwnFollower(t *testing.T) {
	r := member(t, 1, 6)
	r.see(0, 2, 3, 4, 5)
	r.ask(3, topology.Commit{Decision: after(r.gen(0), ballot(2, 3), 3)})
	healthy, cutOff := r.gen(0), r.gen(1)
	r.m.members.markDown(3)
	r.pass(3 * time.Second)
	for _, witness := range []topology.Ordinal{0, 4} {
		c, _ := must[topology.AskUp](r, witness)
		r.answer(c, topology.Up{Up: witness == 0})
	}
	if r.m.proposer.attempts[healthy.ID()] != nil || r.m.proposer.attempts[cutOff.ID()] == nil {
		t.Error("want a failover of only the range whose followers both lost the leader")
	}
}

// F22, O7: a replica completes a generation that it has sealed, even if the leader is healthy.
func TestF22SealedIsFinished(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.see(0, 2)
	r.promise(2, g, ballot(2, 2))
	r.pass(250 * time.Millisecond)
	if _, _, ok := call[topology.Propose](r, 0); ok {
		t.Fatal("finished at once")
	}
	r.pass(1700 * time.Millisecond)
	c, p := must[topology.Propose](r, 0)
	if p.Ballot.Compare(ballot(2, 2)) <= 0 {
		t.Fatalf("ballot %v", p.Ballot)
	}
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	c, a := must[topology.Accept](r, 0)
	r.answer(c, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: a.Decision.Ballot})
	if r.m.history.ClosedBy(g.ID()) == nil {
		t.Fatal("not finished")
	}
}

// O8: a natural leader that has resigned a range does not fail back immediately.
func TestO8NoReturnAtOnce(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	r.pass(10 * time.Second)
	own := slices.IndexFunc(r.m.history.OpenIDs(), func(id topology.GenerationID) bool { return r.m.members.leads(r.m.history.Generation(id)) })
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

// O8: after a process pause, a natural leader waits the full delay again before it fails back.
func TestO8NoReturnRightAfterAPause(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	r.pass(10 * time.Second)
	own := slices.IndexFunc(r.m.history.OpenIDs(), func(id topology.GenerationID) bool { return r.m.members.leads(r.m.history.Generation(id)) })
	g := r.gen(own)
	r.ask(g.Followers[0], topology.Commit{Decision: after(g, ballot(99, g.Followers[0]), g.Followers[0])})
	r.pass(time.Second)
	r.now = r.now.Add(10 * time.Second) // SIGSTOP, and SIGCONT
	woke := r.now
	closes := func() bool {
		now := r.gen(own)
		return slices.ContainsFunc(r.seals, func(s Seal) bool { return s.Gen.ID() == now.ID() })
	}
	for !closes() {
		if r.now.Sub(woke) > time.Minute {
			t.Fatal("it never comes back")
		}
		r.pass(10 * time.Millisecond)
	}
	if took := r.now.Sub(woke); took < r.m.cfg.ReturnDelay {
		t.Errorf("it comes back %v after it went on", took)
	}
}

// O8: a natural leader does not take over from a leader that has just come up.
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

// F19, R4: failback requires the current N, and a decommissioning broker never proposes itself.
func TestF19StaleSize(t *testing.T) {
	setup := func() (*rig, topology.Generation) {
		r := member(t, 0, 3)
		r.ask(1, topology.Commit{Decision: after(r.gen(0), ballot(2, 1), 1)})
		r.see(1, 2)
		return r, r.gen(0)
	}
	r, _ := setup()
	r.pass(4 * time.Second)
	if _, p := must[topology.Propose](r, 1); p.Next[0].Leader != 0 || p.Next[0].Reason != "return" {
		t.Fatalf("%+v", p)
	}
	// 0 was started with three brokers, and has not heard of it when a fourth one leads from the middle of its range.
	r = member(t, 0, 4)
	r.size, r.epoch = 3, 1
	r.start()
	info := infoOf(2, 4)
	info.Epoch = 2
	r.step(PeerSeen{info})
	r.see(1, 3)
	r.pass(10 * time.Second)
	if b := r.gen(1); b.Leader != 3 || r.m.proposer.attempts[b.ID()] != nil {
		t.Fatalf("a broker with a stale N takes %+v", b)
	}
	leaving := member(t, 2, 3)
	info = infoOf(1, 2)
	info.Epoch = 2
	leaving.see(0)
	leaving.step(PeerSeen{info})
	leaving.step(PeerLeaving{Ordinal: 0})
	leaving.step(PeerDown{1})
	leaving.pass(5 * time.Second)
	if len(leaving.seals) > 0 {
		t.Fatal("a leaver proposes itself")
	}
}

// R4: a natural leader restores its natural replicas once they are all up. The N in a proposal counts.
func TestR4NaturalReplicasAreNamed(t *testing.T) {
	r := newRig(t, 0, 3)
	first := genesisOf(3)
	r.ask(0, topology.Commit{Decision: first})
	g := r.gen(1) // of 1: nothing is promised for what is led here
	r.ask(1, topology.Propose{Closing: []topology.Generation{g}, Ballot: ballot(2, 1), Size: 4, Epoch: 2})
	if n := r.m.size.n(); n != 4 {
		t.Fatalf("%d brokers are in force", n)
	}
	r.ask(1, topology.Commit{Decision: after(g, ballot(2, 1), 1)}) // completing g would come first (O7)
	r.size, r.epoch = 4, 2
	r.see(1, 2, 3)
	r.pass(3100 * time.Millisecond)
	_, p := proposal(r, 1, r.gen(0))
	if p.Next[0].Reason != "replicas" || !slices.Equal(p.Next[0].Followers, []topology.Ordinal{3, 1}) {
		t.Errorf("%+v", p.Next[0])
	}
}

func TestIdleTickDoesNotAllocate(t *testing.T) {
	r := member(t, 0, 6)
	r.see(1, 2, 3, 4, 5)
	r.pass(5 * time.Second)
	if n := testing.AllocsPerRun(10, func() { r.m.Step(r.now, Tick{}) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// O8: a follower fails back once it has the internal logs, or has waited too long for them.
func TestO8FailbackWaitsForTheInternalLogs(t *testing.T) {
	for _, arrive := range []bool{true, false} {
		r := member(t, 0, 3)
		caughtUp := false
		r.m.cfg.CaughtUp = func(topology.GenerationID) bool { return caughtUp }
		r.see(1, 2)
		r.ask(1, topology.Commit{Decision: after(r.gen(0), ballot(5, 1), 1)})
		r.pass(maxCatchUpWait - 2*time.Second)
		if len(r.seals) > 0 {
			t.Fatal("it takes a range whose groups it cannot serve")
		}
		caughtUp = arrive
		r.pass(time.Second)
		if started := len(r.seals) > 0; started != arrive {
			t.Fatalf("has the logs: %v; fails back: %v", arrive, started)
		}
		r.pass(2 * time.Second)
		must[topology.Propose](r, 1)
	}
}

// O8: the wait for the internal logs lasts while their copy makes progress.
func TestO8FailbackWaitsWhileTheCopyProgresses(t *testing.T) {
	r := member(t, 0, 3)
	progress := int64(0)
	r.m.cfg.CaughtUp = func(topology.GenerationID) bool { return false }
	r.m.cfg.CatchUpProgress = func() int64 { return progress }
	r.see(1, 2)
	r.ask(1, topology.Commit{Decision: after(r.gen(0), ballot(5, 1), 1)})
	for range 3 {
		progress++
		r.pass(maxCatchUpWait - 2*time.Second)
	}
	if len(r.seals) > 0 {
		t.Fatal("it takes the range during the copy")
	}
	r.pass(3 * time.Second)
	must[topology.Propose](r, 1)
}

// recoveredBy returns a forced decision after which broker o is the only replica of g's range.
func recoveredBy(g topology.Generation, o topology.Ordinal) topology.Decision {
	d := after(g, ballot(5, o), o)
	next := &d.Next[0]
	next.Reason = topology.ReasonRecover
	next.Replicas = next.Replicas[:1]
	next.Followers = []topology.Ordinal{}
	return d
}

// O8: a leader of the last release never adds the natural leader, so that wait must end.
func TestO8NaturalLeaderWaitsToFollowARecoveredRange(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	r.ask(1, topology.Commit{Decision: recoveredBy(r.gen(0), 1)})
	r.pass(maxCatchUpWait - 2*time.Second)
	if _, _, proposed := call[topology.Propose](r, 1); proposed {
		t.Fatal("it takes a range that it does not follow")
	}
	r.pass(3 * time.Second)
	must[topology.Propose](r, 1)
}

// O8: the survivor of a recovery adds followers, although it is not the natural leader.
func TestO8SurvivorAddsTheNaturalReplicas(t *testing.T) {
	r := member(t, 1, 3)
	r.ask(2, topology.Commit{Decision: recoveredBy(r.gen(0), 1)})
	r.see(0, 2)
	r.pass(3500 * time.Millisecond)
	g := r.gen(0)
	if at := r.m.proposer.attempts[g.ID()]; at == nil || at.reason != reasonReplicas {
		t.Errorf("its attempt is %+v", at)
	}
}
