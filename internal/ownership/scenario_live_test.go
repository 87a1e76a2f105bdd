package ownership

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// F16, O12: of two replicas the survivor decides alone once the other is known to have lost its disk, and not before.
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
	if r.m.closed[g.ID()] == nil {
		t.Fatal("the survivor does not decide")
	}
	next := r.gen(0)
	if got, _ := next.Replica(0); next.Leader != 1 || got.Disk != info.Disk {
		t.Fatalf("next is %+v", next)
	}
}

// F16, O12: the survivor of two does not decide alone while the broker with the new disk is away: it may be an earlier copy of
// itself that has decided before, which that broker would tell it by refusing it.
func TestF16SurvivorNeedsAWitness(t *testing.T) {
	r := member(t, 1, 2)
	g := r.gen(0)
	r.see(0)
	r.step(PeerDown{0})
	r.m.supersede(topology.Replica{Ordinal: 0, Disk: infoOf(0, 2).Disk})
	r.pass(10 * time.Second)
	if r.m.closed[g.ID()] != nil {
		t.Fatal("it decides alone")
	}
}

// F16: superseded disks lower what a decision needs only while they are a minority.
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
				r.m.supersede(rep)
			}
		}
		if got := r.m.need(&g); got != tc.want {
			t.Errorf("%d replicas, %d superseded: need %d, want %d", tc.n, tc.superseded, got, tc.want)
		}
	}
}

// F19, R4: a natural leader returns only when its N is the one in force, and a leaver never proposes itself.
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
	if b := r.gen(1); b.Leader != 3 || r.m.attempts[b.ID()] != nil {
		t.Fatalf("a broker with a stale N takes %+v", b)
	}
	leaver := member(t, 2, 3)
	info = infoOf(1, 2)
	info.Epoch = 2
	leaver.see(0)
	leaver.step(PeerSeen{info})
	leaver.step(PeerLeaving{Ordinal: 0})
	leaver.step(PeerDown{1})
	leaver.pass(5 * time.Second)
	if len(leaver.seals) > 0 {
		t.Fatal("a leaver proposes itself")
	}
}

// R4: a decision is not made while a majority of those it would name has not answered.
func TestR4NamesThoseThatAnswered(t *testing.T) {
	r := member(t, 1, 2)
	r.see(0)
	info := infoOf(0, 2)
	info.Disk, info.Run = named(0xd2, 0), named(0x41, 0)
	r.step(PeerSeen{info})
	r.pass(time.Second) // the new broker never answers
	if r.m.closed[genesisOf(2).Next[0].ID()] != nil {
		t.Fatal("decided for a broker that has not answered")
	}
}

// F20, P8: polls begin when the longest lease that a promiser granted has run out, with 10 % for drift; at once when the
// old leader has promised, which one that says goodbye does as long as it runs.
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

// F22, O8: a leader that cannot write or has no majority asks the first live follower, and closes its generation itself
// when nothing comes of that.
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

// O8: a leader that lost both followers goes on with them when they come back: closing would gain nothing.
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

// F22, O8: a silent leader is down when the other follower says so too.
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

// F22, O8: a leader that is up with another run is down for its generation; the second follower waits for the first.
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

// O7: who finishes what another one proposed leaves him the time of a round, as long as he is up.
func TestO7ProposerIsUp(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(r *rig)
		after  time.Duration // at most
		not    time.Duration // at least
	}{
		"he is up":   {func(*rig) {}, 1900 * time.Millisecond, 1300 * time.Millisecond},
		"he is down": {func(r *rig) { r.step(PeerDown{2}) }, 900 * time.Millisecond, 300 * time.Millisecond},
		"he is in another run": {func(r *rig) {
			info := infoOf(2, 3)
			info.Run, info.Start = named(0x41, 2), info.Start+1
			r.step(PeerSeen{info})
		}, 900 * time.Millisecond, 300 * time.Millisecond},
	} {
		r := member(t, 1, 3)
		r.see(0, 2)
		r.promise(2, r.gen(0), ballot(2, 2))
		tc.change(r)
		r.pass(tc.not - 50*time.Millisecond)
		if _, _, ok := call[topology.Propose](r, 0); ok {
			t.Errorf("%s: finished at once", name)
		}
		r.pass(tc.after - tc.not + 100*time.Millisecond)
		if _, _, ok := call[topology.Propose](r, 0); !ok {
			t.Errorf("%s: not finished", name)
		}
	}
}

// F22, O7: a generation that one replica has sealed is finished by it, though its leader is well.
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
	if r.m.closed[g.ID()] == nil {
		t.Fatal("not finished")
	}
}

// F23, O4: an equal ballot is answered again as before; a ballot of another run of the same broker is another ballot.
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

// F23, O4: rounds are above all that was ever seen, after a restart too.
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

// O8: a goodbye asks the first live follower, and is over when nobody is left who could take over.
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

// O8: a goodbye that comes when its broker is back says nothing of the new run, and one who proposes itself is not leaving.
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
	if r.m.peers[0].leaving {
		t.Fatal("one who proposes itself counts as leaving")
	}
}

// O12: who may take part.
func TestO12Admit(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1)
	restarted := func(change func(*topology.BrokerInfo)) topology.BrokerInfo {
		i := infoOf(1, 3)
		i.Run, i.Start = named(0x41, 1), 2
		change(&i)
		return i
	}
	for _, tc := range []struct {
		name string
		info topology.BrokerInfo
		want error
	}{
		{"the same run", infoOf(1, 3), nil},
		{"a restart", restarted(func(*topology.BrokerInfo) {}), nil},
		{"the start has not grown", restarted(func(i *topology.BrokerInfo) { i.Start = 1 }), ErrRestoredCopy},
		{"the start is lower", restarted(func(i *topology.BrokerInfo) { i.Start = 0 }), ErrRestoredCopy},
		{"another cluster", restarted(func(i *topology.BrokerInfo) { i.Cluster = named(0xc2, 0) }), ErrOtherCluster},
		{"no cluster yet", restarted(func(i *topology.BrokerInfo) { i.Cluster = uuid.Nil; i.Disk = named(0xd9, 1) }), nil},
		{"the ordinal of this broker", restarted(func(i *topology.BrokerInfo) { i.Ordinal = 0 }), ErrSameOrdinal},
	} {
		if err := r.m.Admit(tc.info); !errors.Is(err, tc.want) || tc.want == nil && err != nil {
			t.Errorf("%s: %v, want %v", tc.name, err, tc.want)
		}
	}
	r.step(PeerSeen{restarted(func(i *topology.BrokerInfo) { i.Disk = named(0xd2, 1) })})
	for range 2 { // persistently
		if err := r.m.Admit(restarted(func(i *topology.BrokerInfo) { i.Start = 9 })); !errors.Is(err, ErrSuperseded) {
			t.Fatalf("a replaced disk: %v", err)
		}
		r.start()
	}
}

// O12: a broker that hears that its disk was replaced ends, and does not start again.
func TestO12RefusedStaysRefused(t *testing.T) {
	r := member(t, 1, 3)
	r.ask(0, topology.Digest{Broker: infoOf(0, 3), Superseded: []topology.Replica{{Ordinal: 1, Disk: diskOf(1)}}})
	if i := find[Fatal](r.out); i < 0 || !errors.Is(r.out[i].(Fatal).Err, ErrSuperseded) {
		t.Fatal("it goes on")
	}
	st, err := Load(r)
	if err != nil || !st.Refused {
		t.Fatalf("%v, refused %v", err, st.Refused)
	}
}

// F1, O12: so does one that a peer refuses as a restored copy; other refusals may pass.
func TestF1RestoredCopyStaysRefused(t *testing.T) {
	peer := member(t, 0, 3)
	peer.see(1)
	copied := infoOf(1, 3)
	copied.Run = named(0x41, 1) // the start number that was seen before, in another run
	why := peer.m.Admit(copied)
	r := member(t, 1, 3)
	r.step(Refused{0, RefusalError(ErrOtherCluster.Error())})
	if find[Fatal](r.out) >= 0 {
		t.Fatal("it ends for a refusal that may pass")
	}
	r.step(Refused{0, RefusalError(why.Error())})
	if i := find[Fatal](r.out); i < 0 || !errors.Is(r.out[i].(Fatal).Err, ErrRestoredCopy) {
		t.Fatal("it goes on")
	}
	if st, err := Load(r); err != nil || !st.Refused {
		t.Fatalf("%v, refused %v", err, st.Refused)
	}
}

// P8: an attempt that has promises enough waits a little for that of a leader that is up.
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

// A hello or digest of an earlier run that comes late does not cut off the run that came after it.
func TestLateDigestOfAnEarlierRun(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1)
	now := infoOf(1, 3)
	now.Run, now.Start = named(0x41, 1), 2
	r.step(PeerSeen{now})
	r.ask(1, topology.Digest{Broker: infoOf(1, 3)})
	if find[Refuse](r.out) >= 0 || r.m.peers[1].info.Run != now.Run {
		t.Fatal("the later run is cut off")
	}
}

// O13: the ends go to replicas only; everybody learns everything else.
func TestO13EndsGoToReplicas(t *testing.T) {
	r := member(t, 0, 6)
	r.see(1, 2, 3, 4, 5)
	g := r.m.gens[topology.GenerationID{Start: r.m.open[0].Start, Version: 1}] // replicas 0, 3, 1
	d := after(g, ballot(2, 3), 3, topology.LogEnd{Log: logAt(0), Layout: 24, End: 5})
	r.ask(3, topology.Commit{Decision: d})
	for o := range topology.Ordinal(6) {
		_, replica := g.Replica(o)
		got := r.ask(o, topology.FetchDecisions{}).(topology.Decisions)
		if len(got.Decisions) != 2 {
			t.Fatalf("broker %d gets %d decisions", o, len(got.Decisions))
		}
		if last := got.Decisions[1]; last.NoEnds == replica || (len(last.Ends) > 0) != replica {
			t.Errorf("broker %d, replica %v: no ends is %v", o, replica, last.NoEnds)
		}
		if rest := r.ask(o, topology.FetchDecisions{Above: r.m.open}).(topology.Decisions); len(rest.Decisions) != 0 {
			t.Errorf("broker %d gets %d decisions that it knows", o, len(rest.Decisions))
		}
	}
}

// O13: a digest that names what is not known makes the broker ask for it.
func TestO13Digests(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1)
	d := after(r.gen(1), ballot(2, 2), 2)
	r.ask(1, topology.Digest{Broker: infoOf(1, 3), Open: []topology.GenerationID{d.Next[0].ID()}})
	c, _ := must[topology.FetchDecisions](r, 1)
	r.answer(c, topology.Decisions{Decisions: []topology.Decision{d}})
	if r.m.made[d.Next[0].ID()] == nil {
		t.Fatal("not learned")
	}
}

// O13: a decision with the ends of thousands of logs is split over keys and comes back whole, accepted or decided.
func TestO13ManyEnds(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	var ends []topology.LogEnd
	for p := range topology.Partition(4000) {
		ends = append(ends, topology.LogEnd{Log: logAt(p), Layout: 12288, Start: 1, End: topology.Offset(p) * 1e12})
	}
	d := after(g, ballot(2, 0), 0, ends...)
	r.accept(0, g, d)
	r.start()
	if p := r.promise(2, g, ballot(3, 2)); fmt.Sprint(p.Accepted.Ends) != fmt.Sprint(ends) {
		t.Fatal("the ends of what was accepted are not what they were")
	}
	// One that has fewer ends leaves none of the old ones behind.
	d.Ballot, d.Ends = ballot(4, 0), ends[:500]
	r.accept(0, g, d)
	r.start()
	if p := r.promise(2, g, ballot(5, 2)); len(p.Accepted.Ends) != 500 {
		t.Fatalf("%d ends", len(p.Accepted.Ends))
	}
	r.ask(0, topology.Commit{Decision: d})
	r.start()
	if got := r.m.closed[g.ID()]; fmt.Sprint(got.Ends) != fmt.Sprint(d.Ends) {
		t.Fatal("the ends of the decision are not what they were")
	}
	for k := range r.kept {
		if len(k) > 10 && (k[:10] == promisePrefix || k[:10] == acceptedPrefix[:10]) {
			t.Errorf("key %q is left", k)
		}
	}
}

// O11: a broker 0 with an empty disk that is to be alone gives those that leave a moment to say that there is a cluster. It counts
// from when it heard that it is to be alone, and in which it could have heard them.
func TestO11AloneAfterAMoment(t *testing.T) {
	r := newRig(t, 0, 3)
	r.pass(10 * time.Second)
	r.step(Size{N: 1, Epoch: 2})
	began := func() bool { return len(r.m.order) > 0 }
	r.pass(2 * time.Second)
	r.now = r.now.Add(10 * time.Second) // SIGSTOP, and SIGCONT
	r.pass(2 * time.Second)
	if began() {
		t.Error("it begins a cluster before others could tell it of theirs")
	}
	r.pass(2 * time.Second)
	if !began() {
		t.Error("nobody is there, and it does not begin")
	}
}
