package ownership

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

func lostDisk(o topology.Ordinal) topology.Replica {
	return topology.Replica{Ordinal: o, Disk: diskOf(o)}
}

// O17: only on an operator's request, the remaining replica closes a range above every known offset.
// The lost disks never vote again.
func TestO17Recover(t *testing.T) {
	r := member(t, 0, 3)
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{
		{Log: logAt(0), Layout: 12, End: 7, HighWatermark: 9}, {Log: logAt(2), Layout: 12, End: 7, HighWatermark: 9},
	}
	r.pass(time.Minute)
	if r.m.history.ClosedBy(g.ID()) != nil {
		t.Fatal("closed without a majority")
	}
	heard := []topology.LogEnd{{Log: logAt(0), Layout: 12, End: 20, Start: 3}, {Log: logAt(1), Layout: 12, End: 5}}
	got := r.ask(0, topology.Recover{Lost: []topology.Replica{lostDisk(1), lostDisk(2)}, Heard: heard, Margin: 100}).(topology.Recovered)
	if got.Refused != "" || len(got.Ranges) != 3 || len(got.Gone) != 0 {
		t.Fatalf("%+v", got)
	}
	r.pass(time.Second)
	d := r.m.history.ClosedBy(g.ID())
	if d == nil || !d.Forced || d.Next[0].Reason != "recover" || len(d.Next[0].Replicas) != 1 {
		t.Fatalf("%+v", d)
	}
	if a, _ := d.Ended(logAt(0)); a.End != 120 || a.Start != 3 {
		t.Errorf("a log that is left ends at %+v", a)
	}
	if a, ok := d.Ended(logAt(1)); !ok || a.End != 105 {
		t.Errorf("a log that only others have heard of ends at %+v", a)
	}
	if a, _ := d.Ended(logAt(2)); a.End != 109 {
		t.Errorf("a log of which more was on a majority than is held ends at %+v", a)
	}
	if !r.m.Routes()[0].Here {
		t.Error("it does not lead")
	}
	for range 2 { // also after a restart
		if err := r.m.Admit(infoOf(1, 3)); err == nil {
			t.Fatal("a lost disk is admitted")
		}
		r.start()
	}
}

// withImports gives the rig so many imports that topic is the last.
func (r *rig) withImports(n int) []uuid.UUID {
	ids := make([]uuid.UUID, n)
	for i := range ids {
		ids[i] = uuid.New()
	}
	ids[n-1] = topic
	r.imports = ids
	return ids
}

// O17: a mirror skips the margin when it opens, which can be many restarts later.
func TestO17DecisionStoresTheDeferredMargin(t *testing.T) {
	for _, mirrors := range []int{1, importsPerValue, 20_000} {
		r := member(t, 0, 3)
		ids := r.withImports(mirrors)
		g := r.gen(0)
		r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 7}}
		r.ask(0, topology.Recover{Lost: []topology.Replica{lostDisk(1), lostDisk(2)}, Margin: 5_000_000})
		r.pass(time.Second)
		r.start()
		if e, _ := r.m.history.ClosedBy(g.ID()).Ended(logAt(0)); e.End != 7 {
			t.Errorf("the import ends at %d", e.End)
		}
		recoveries := r.m.Recoveries()
		if len(recoveries) != 3 {
			t.Fatalf("%d recoveries, want one for each range", len(recoveries))
		}
		for _, d := range recoveries {
			if d.DeferredMargin != 5_000_000 || !slices.Equal(d.Importing, ids) {
				t.Errorf("a margin of %d is deferred for %d of %d mirrors", d.DeferredMargin, len(d.Importing), mirrors)
			}
		}
	}
}

func TestO5AcceptedImportsSurviveARestart(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	d := after(g, ballot(5, 2), 2)
	d.Importing = r.withImports(20_000)
	r.accept(2, g, d)
	r.start()
	if p := r.promise(2, g, ballot(6, 2)); p.Accepted == nil || !slices.Equal(p.Accepted.Importing, d.Importing) {
		t.Errorf("the promise, with the outcome %v, lacks the imports", p.Outcome)
	}
}

// O17: an import resumes at its end, but its committed offsets skip the margin like any others.
func TestO17ImportsGetNoMargin(t *testing.T) {
	r := member(t, 0, 3)
	r.m.recovery.cfg.Importing = func() []uuid.UUID { return []uuid.UUID{topic} }
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 7}, {Log: logAt(0).Positions(), Layout: 12, End: 3}}
	r.ask(0, topology.Recover{Lost: []topology.Replica{lostDisk(1), lostDisk(2)}, Margin: 100})
	r.pass(time.Second)
	d := r.m.history.ClosedBy(g.ID())
	if d == nil {
		t.Fatal("not closed")
	}
	for log, want := range map[topology.LogID]topology.Offset{logAt(0): 7, logAt(0).Positions(): 103} {
		if e, _ := d.Ended(log); e.End != want {
			t.Errorf("%s ends at %d, want %d", log, e.End, want)
		}
	}
}

// O17: all replicas that are left must promise and accept.
func TestO17AllThatAreLeft(t *testing.T) {
	r := member(t, 0, 6)
	g := r.gen(0) // 0, 3, 1
	lost := topology.Recover{Lost: []topology.Replica{lostDisk(3)}}
	r.ask(0, lost)
	r.pass(time.Minute)
	if r.m.history.ClosedBy(g.ID()) != nil {
		t.Fatal("closed by one of two that are left, one lost: that is a majority that is down, not lost")
	}
	r.ask(0, topology.Recover{Lost: []topology.Replica{lostDisk(1)}})
	r.pass(time.Second)
	if r.m.history.ClosedBy(g.ID()) == nil {
		t.Fatal("not closed")
	}
}

// O17: a request that names a live or unknown disk is rejected.
func TestO17Refuses(t *testing.T) {
	other := lostDisk(1)
	other.Disk = named(0xd7, 1)
	for why, req := range map[string]topology.Recover{
		"is up":        {Lost: []topology.Replica{lostDisk(2)}},
		"own disk":     {Lost: []topology.Replica{lostDisk(0)}},
		"is unknown":   {Lost: []topology.Replica{other}},
		"no disk":      {},
		"margin -1":    {Lost: []topology.Replica{lostDisk(1)}, Margin: -1},
		"layout 12288": {Lost: []topology.Replica{lostDisk(1)}, Heard: []topology.LogEnd{{Log: logAt(-1), Layout: 12288}}},
	} {
		r := member(t, 0, 3)
		r.see(2)
		if got := r.ask(0, req).(topology.Recovered); !strings.Contains(got.Refused, why) {
			t.Errorf("%s: %+v", why, got)
		}
	}
}

// O17: a request covers only the disks that were lost when it was made.
func TestO17NotForWhatIsLostLater(t *testing.T) {
	r := member(t, 0, 6)
	g, other := r.gen(0), r.gen(4) // 0, 3, 1 and 2, 5, 0
	if _, ok := other.Replica(0); !ok || other.Leader != 2 {
		t.Fatalf("%+v", other)
	}
	r.ask(0, topology.Recover{Lost: []topology.Replica{lostDisk(3), lostDisk(1)}})
	r.pass(time.Second)
	if r.m.history.ClosedBy(g.ID()) == nil {
		t.Fatal("what he named is not closed")
	}
	for _, o := range []topology.Ordinal{2, 5} {
		info := infoOf(o, 6)
		info.Disk, info.Run = named(0xd2, o), named(0x41, o)
		r.step(PeerSeen{info})
	}
	for range 100 {
		r.pass(50 * time.Millisecond)
		for _, o := range []topology.Ordinal{2, 5} { // both are there, and say so
			if c, _, ok := call[topology.Digest](r, o); ok {
				r.answer(c, topology.Digest{Broker: r.m.members.peers[o].info, Open: r.m.history.OpenIDs()})
			}
		}
	}
	if d := r.m.history.ClosedBy(other.ID()); d != nil {
		t.Errorf("closed without his word: %+v", d.Next)
	}
}

// O17: a survivor assumes the ends of a decision that it missed only if they are lost, and the range
// has lost its majority.
func TestO17AssumedEnds(t *testing.T) {
	heard := []topology.LogEnd{{Log: logAt(0), Layout: 12, End: 40}, {Log: logAt(11), Layout: 12, End: 7}}
	for name, c := range map[string]struct {
		lost    []topology.Ordinal
		moved   []topology.Ordinal // the replicas after a second decision
		more    bool
		assumed bool
	}{
		"the majority is lost":          {lost: []topology.Ordinal{3, 1}, assumed: true},
		"lost after a second decision":  {lost: []topology.Ordinal{3, 1}, moved: []topology.Ordinal{1, 3, 0}, assumed: true},
		"a replica may return":          {lost: []topology.Ordinal{3}},
		"a former replica may return":   {lost: []topology.Ordinal{3, 4}, moved: []topology.Ordinal{3, 4, 0}},
		"the range moved and works":     {lost: []topology.Ordinal{3, 1}, moved: []topology.Ordinal{2, 3, 0}},
		"later decisions are not known": {lost: []topology.Ordinal{3, 1}, more: true},
	} {
		r := member(t, 0, 6)
		g := r.gen(0) // 0, 3, 1
		missed := []topology.Decision{after(g, ballot(2, 3), 3)}
		if c.moved != nil {
			d := after(missed[0].Next[0], ballot(3, 3), 3)
			d.Next[0].Leader, d.Next[0].Replicas = c.moved[0], nil
			for _, o := range c.moved {
				d.Next[0].Replicas = append(d.Next[0].Replicas, lostDisk(o))
			}
			missed = append(missed, d)
		}
		req := topology.Recover{Heard: heard}
		for _, o := range c.lost {
			req.Lost = append(req.Lost, lostDisk(o))
		}
		for i := range missed {
			missed[i].NoEnds = true
		}
		r.see(2)
		r.ask(2, topology.Digest{Broker: infoOf(2, 6), Open: []topology.GenerationID{missed[len(missed)-1].Next[0].ID()}})
		fetch, _ := must[topology.FetchDecisions](r, 2)
		if refused := r.ask(0, req).(topology.Recovered).Refused; refused != "" {
			t.Fatal(refused)
		}
		r.answer(fetch, topology.Decisions{Decisions: missed, More: c.more})
		d := r.m.history.ClosedBy(g.ID())
		if (d != nil) != c.assumed || d != nil && (d.Tx != missed[0].Tx || !slices.Equal(d.Ends, heard[:1])) {
			t.Errorf("%s: committed %+v", name, d)
		}
	}
}

// O17: a survivor that was down during the request gets no assumed ends, which would omit its logs.
func TestO17AssumedEndsIncludeTheSurvivors(t *testing.T) {
	for _, up := range []bool{true, false} {
		r := member(t, 2, 6)
		g := r.gen(0) // 0, 3, 1
		missed := after(g, ballot(2, 3), 3)
		missed.NoEnds = true
		r.ask(4, topology.Commit{Decision: missed})
		if up {
			r.see(0)
		}
		r.ask(2, topology.Recover{Lost: []topology.Replica{lostDisk(3), lostDisk(1)}})
		if d := r.m.recovery.withAssumedEnds(&missed, 0, r.m.history.Open()); d.NoEnds == up {
			t.Errorf("survivor up: %v; decision %+v", up, d)
		}
	}
}

// O17: a generation is not forced while a peer knows a later one, because it would be closed twice.
func TestO17NotWhileAPeerIsAhead(t *testing.T) {
	for _, joined := range []bool{false, true} {
		r := member(t, 0, 6)
		g := r.gen(4) // 2, 5, 0
		later := topology.GenerationID{Start: g.Start, Version: 2}
		if joined {
			later.Start = r.gen(3).Start
		}
		r.see(4)
		r.ask(4, topology.Digest{Broker: infoOf(4, 6), Open: []topology.GenerationID{r.gen(0).ID(), later, r.gen(5).ID()}})
		r.ask(0, topology.Recover{Lost: []topology.Replica{lostDisk(2), lostDisk(5)}})
		if r.pass(time.Second); r.m.registers[g.ID()] != nil || r.m.history.ClosedBy(g.ID()) != nil {
			t.Errorf("joined: %v; a closed generation was forced", joined)
		}
	}
}

// O17: two survivors that have both missed a decision do not wait for each other's ends.
func TestO17SurvivorsMissedTheSameDecision(t *testing.T) {
	r := member(t, 2, 6)
	outdated := slices.Clone(r.m.history.OpenIDs())
	missed := after(r.gen(0), ballot(2, 3), 3) // from 0, 3, 1 to 3, 4, 1
	missed.Next[0].Replicas[1] = lostDisk(4)
	missed.NoEnds = true
	r.ask(5, topology.Commit{Decision: missed})
	r.see(0, 4)
	r.declare(lostDisk(3), lostDisk(1))
	assumes := func(openAtOther []topology.GenerationID) bool {
		r.ask(0, topology.Digest{Broker: infoOf(0, 6), Open: openAtOther})
		return !r.ask(4, topology.FetchDecisions{Above: outdated}).(topology.Decisions).Decisions[0].NoEnds
	}
	if assumes(outdated) {
		t.Error("ends are assumed before the other survivor could apply its acceptance")
	}
	r.pass(5 * time.Second)
	if !assumes(outdated) {
		t.Error("no ends are assumed although the other survivor lacks them too")
	}
	if assumes(r.m.history.OpenIDs()) {
		t.Error("ends are assumed although the other survivor has applied the decision")
	}
}

// O17: an heir that is down is a remaining replica, until the operator names it too.
func TestO17WaitsForAnHeir(t *testing.T) {
	r := member(t, 0, 3)
	g := r.gen(0)
	r.seeHeir(1)
	r.start()
	r.declare(lostDisk(2))
	r.pass(time.Second)
	if !r.m.history.IsOpen(g.ID()) {
		t.Fatal("closed without the heir")
	}
	r.declare(lostDisk(1))
	r.pass(time.Second)
	if r.m.history.IsOpen(g.ID()) {
		t.Error("still open after the heir's disk was declared lost")
	}
}
