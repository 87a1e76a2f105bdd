package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// losePower restarts the rig with a new disk id (P5).
func (r *rig) losePower() {
	r.former = append(r.former, r.disk)
	r.disk, r.run = named(0xd2, r.self), named(0x41, r.self)
	r.start()
}

// seeHeir brings up a peer that has lost power.
func (r *rig) seeHeir(o topology.Ordinal) {
	info := infoOf(o, r.size)
	info.Disk, info.Run, info.Start = named(0xd2, o), named(0x41, o), 2
	r.step(PeerSeen{info})
	r.ask(o, topology.Digest{
		Broker: info, Open: r.m.history.OpenIDs(), Superseded: []topology.Replica{lostDisk(o)}, Former: []uuid.UUID{diskOf(o)},
	})
}

// O21, F10: an heir may have lost acknowledged records, so it is no part of an ordinary majority.
func TestO21HeirPromisesOnlyToAForcedBallot(t *testing.T) {
	r := member(t, 1, 3)
	g := r.gen(0)
	r.losePower()
	if p := r.promise(2, g, ballot(5, 2)); p.Outcome != topology.OutcomeNotReplica {
		t.Errorf("ordinary ballot: %+v", p)
	}
	forced := topology.Propose{Closing: []topology.Generation{g}, Ballot: ballot(6, 2), Forced: true}
	if p := r.ask(2, forced).(topology.Promise); p.Outcome != topology.OutcomePromised {
		t.Errorf("forced ballot: %+v", p)
	}
}

// O21: the missing replica may have the only copy of a flushed record.
func TestO21EveryReplicaMustPromise(t *testing.T) {
	r := member(t, 0, 3)
	g := r.gen(0)
	r.losePower()
	r.seeHeir(1)
	r.pass(time.Minute)
	if _, _, ok := call[topology.Propose](r, 1); ok {
		t.Fatal("proposed without the third replica")
	}
	r.seeHeir(2)
	c, p := must[topology.Propose](r, 1)
	r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
	r.pass(200 * time.Millisecond)
	if phase := r.m.proposer.attempts[g.ID()].phase; phase != proposing {
		t.Errorf("phase %d with two of three promises", phase)
	}
}

// O21: only the logs whose offsets clients may have seen skip a margin.
func TestO21MarginFollowsTheKnownOffsets(t *testing.T) {
	r := member(t, 0, 1)
	g := r.gen(0)
	r.states[g.ID()] = []topology.LogState{
		{Log: logAt(0), Layout: 12, End: 7, HighWatermark: 9}, {Log: logAt(1), Layout: 12}, {Log: logAt(0).Positions(), Layout: 12, End: 3},
	}
	r.losePower()
	r.pass(time.Second)
	d := r.m.history.ClosedBy(g.ID())
	if d == nil || d.Next[0].Reason != topology.ReasonPowerLoss {
		t.Fatalf("%+v", d)
	}
	for log, want := range map[topology.LogID]topology.Offset{logAt(0): 9 + topology.PowerLossMargin, logAt(1): 0, logAt(0).Positions(): 3} {
		if e, _ := d.Ended(log); e.End != want {
			t.Errorf("%s ends at %d, want %d", log, e.End, want)
		}
	}
	d.Importing = []uuid.UUID{topic}
	if d.Skips(topology.LogEnd{Log: logAt(0), End: 7}) {
		t.Error("an import would skip offsets of its source")
	}
}

// O21: the list of imports is longer than one stored value.
func TestO21ManyImportsGetNoMargin(t *testing.T) {
	const imports = 20_000
	r := member(t, 0, 1)
	g := r.gen(0)
	other := topology.LogID{Topic: uuid.New()}
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: 12, End: 7}, {Log: other, Layout: 12, End: 7}}
	slices.SortFunc(r.states[g.ID()], func(a, b topology.LogState) int { return topology.CompareLogs(a.Log, b.Log) })
	r.withImports(imports)
	r.losePower()
	r.pass(time.Second)
	r.start()

	d := r.m.history.ClosedBy(g.ID())
	imported, _ := d.Ended(logAt(0))
	skipping, _ := d.Ended(other)
	if d.RecordsEnd(imported) != 7 || imported.End != 7 || skipping.End != 7+topology.PowerLossMargin || len(d.Importing) != imports {
		t.Errorf("the logs end at %d and %d, with %d imports", imported.End, skipping.End, len(d.Importing))
	}
}
