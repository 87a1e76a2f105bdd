package ownership

import (
	"strings"
	"testing"
	"time"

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
