package ownership

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// O13: a decision's ends are dropped once its successors are closed and every replica that it names is
// up, up to date and has truncated its logs.
func TestO13EndsAreForgotten(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	var made []topology.Decision
	for round := range 4 {
		end := topology.LogEnd{Log: logAt(0), Layout: 24, End: topology.Offset(round + 1)}
		d := after(r.gen(0), ballot(uint64(round+2), 0), 0, end)
		r.ask(1, topology.Commit{Decision: d})
		made = append(made, d)
	}
	cut := func() (txs []uuid.UUID) {
		for _, e := range r.out {
			if a, ok := e.(Apply); ok {
				txs = append(txs, a.Decision.Tx)
			}
		}
		return txs
	}
	left := func() int {
		t.Helper()
		r.pass(2 * time.Second)
		n, keys := 0, 0
		for _, d := range r.m.Decisions() {
			n += len(d.Ends)
		}
		for k := range r.kept {
			if strings.HasPrefix(k, endsPrefix) {
				keys++
			}
		}
		if n != keys { // one log each
			t.Errorf("the ends of %d decisions are in memory, those of %d on disk", n, keys)
		}
		return n
	}
	tell := func(o topology.Ordinal, open []topology.GenerationID, cut bool) {
		r.ask(o, topology.Digest{Broker: infoOf(o, 3), Open: open, Cut: cut})
	}
	want := func(n int, when string) {
		t.Helper()
		if got := left(); got != n {
			t.Errorf("%s: the ends of %d decisions are kept, want %d", when, got, n)
		}
	}
	before := slices.Clone(r.m.history.OpenIDs())
	before[0].Version--

	tell(1, r.m.history.OpenIDs(), true)
	tell(2, r.m.history.OpenIDs(), true)
	want(4, "this broker has yet to cut")
	r.step(LogsTruncated{cut()})
	tell(2, r.m.history.OpenIDs(), false)
	want(4, "another has yet to cut")
	tell(2, before, true)
	want(4, "another does not know the last decision")
	tell(2, r.m.history.OpenIDs(), true)
	r.step(PeerDown{2})
	want(4, "another is away")
	r.see(2)
	want(4, "it came back and has said nothing yet")
	tell(2, r.m.history.OpenIDs(), true)
	want(1, "all have cut")
	if d := r.m.history.CreatedBy(r.m.history.OpenIDs()[0]); len(d.Ends) != 1 || d.Tx != made[3].Tx {
		t.Errorf("the last decision is kept without its ends: %+v", d)
	}

	r.start()
	if txs := cut(); !slices.Contains(txs, made[3].Tx) || slices.Contains(txs, made[2].Tx) {
		t.Errorf("after a start %v are applied again", txs)
	}
	want(1, "after a start")
}

// A broker that comes and goes in a range would otherwise keep more ends after each scaling.
func TestO13FormerReplicaKeepsOnlyItsLatestEnds(t *testing.T) {
	const self, movedAwayIn = 1, 4 // the first range has the replicas 0, 3 and 1
	r := member(t, self, 6)
	txs := []uuid.UUID{genesisOf(6).Tx}
	for round := range uint64(4) {
		d := after(r.gen(0), ballot(2+round, 0), 0, topology.LogEnd{Log: logAt(0), Layout: 24, End: 1})
		if next := &d.Next[0]; next.Version == movedAwayIn {
			next.Replicas[2] = topology.Replica{Ordinal: 2, Disk: diskOf(2)}
			next.Followers[1] = 2
		}
		r.ask(0, topology.Commit{Decision: r.m.history.ForPeer(&d, self)})
		txs = append(txs, d.Tx)
	}
	r.step(LogsTruncated{txs})
	r.caughtUp(0, 2, 3)
	r.m.pruner.dropEnds()
	for _, d := range r.m.Decisions() {
		if version := d.Next[0].Version; (len(d.Ends) > 0) != (version == movedAwayIn) {
			t.Errorf("the decision that created version %d has the ends %v", version, d.Ends)
		}
	}
}

// caughtUp makes peers report that they have applied every decision.
func (r *rig) caughtUp(peers ...topology.Ordinal) {
	r.see(peers...)
	for _, o := range peers {
		r.ask(o, topology.Digest{Broker: infoOf(o, r.size), Open: r.m.history.OpenIDs(), Cut: true})
	}
}

// One rule decides when a replica drops ends and when another broker merges decisions. The first
// range has the replicas 0, 3 and 1, and each case is what becomes of broker 3.
func TestO13PruningWaitsForEveryReplica(t *testing.T) {
	remove := func(r *rig) {
		r.step(PeerDown{3})
		r.step(Size{N: 3, Epoch: 2})
	}
	heirReports := func(r *rig, open []topology.GenerationID) {
		heir := infoOf(3, 6)
		heir.Disk = named(0xd2, 3)
		r.step(PeerSeen{heir})
		r.ask(3, topology.Digest{
			Broker: heir, Open: open, Cut: true, Superseded: []topology.Replica{lostDisk(3)}, Former: []uuid.UUID{diskOf(3)},
		})
	}
	for _, c := range []struct {
		name   string
		fate   func(r *rig)
		pruned bool
	}{
		{"it is down", func(*rig) {}, false},
		{"it has caught up", func(r *rig) { r.caughtUp(3) }, true},
		{"it is declared lost", func(r *rig) { r.declare(lostDisk(3)) }, true},
		{"it was removed while it was down", remove, false},
		{"it was removed after catching up", func(r *rig) {
			r.caughtUp(3)
			remove(r)
		}, true},
		{"its heir has caught up", func(r *rig) { heirReports(r, r.m.history.OpenIDs()) }, true},
		{"its heir was removed before catching up", func(r *rig) {
			heirReports(r, generationIDs(genesisOf(6).Next))
			remove(r)
		}, false},
	} {
		for _, self := range []topology.Ordinal{1, 2} {
			r := member(t, self, 6)
			r.m.cfg.History = 1
			txs := []uuid.UUID{genesisOf(6).Tx}
			for round := range uint64(4) {
				d := after(r.gen(0), ballot(2+round, 0), 0, topology.LogEnd{Log: logAt(0), Layout: 24, End: 1})
				r.ask(0, topology.Commit{Decision: r.m.history.ForPeer(&d, self)})
				txs = append(txs, d.Tx)
			}
			r.step(LogsTruncated{txs})
			r.caughtUp(0, 3-self)
			c.fate(r)
			before := slices.Clone(r.m.Decisions())
			r.m.pruner.dropEnds()
			r.m.pruner.merge()
			if pruned := !slices.Equal(before, r.m.Decisions()); pruned != c.pruned {
				t.Errorf("%s: broker %d pruned = %v, want %v", c.name, self, pruned, c.pruned)
			}
		}
	}
}

func TestO13PruningKeepsTheChainUsable(t *testing.T) {
	// Brokers 2 and 4 of 6 do not replicate the first range, so they get no ends.
	r, lagging := member(t, 2, 6), member(t, 4, 6)
	r.m.cfg.History = 2
	r.step(LogsTruncated{Decisions: []uuid.UUID{genesisOf(6).Tx}})
	var all []topology.Decision
	for round := range uint64(12) {
		d := after(r.gen(0), ballot(2+round, 0), topology.Ordinal(round%2))
		d.NoEnds, d.Forced = true, d.Next[0].Version == 6
		r.ask(0, topology.Commit{Decision: d})
		all = append(all, d)
	}
	lagging.m.learner.learnAll(all[:2])
	r.caughtUp(0, 1, 3)
	expect := func(r *rig, want ...topology.Version) {
		t.Helper()
		var got []topology.Version
		for _, d := range r.m.Decisions() {
			got = append(got, d.Next[0].Version)
		}
		if !slices.Equal(got, want) || find[Fatal](r.out) >= 0 {
			t.Fatalf("versions = %v, want %v and no fatal error", got, want)
		}
	}
	r.pass(time.Second)
	r.start()
	for _, d := range all {
		if c := r.ask(0, topology.Commit{Decision: d}).(topology.Committed); c.Outcome != topology.OutcomeAccepted {
			t.Fatalf("late commit of version %d: %s", d.Next[0].Version, c.Outcome)
		}
	}
	expect(r, 1, 5, 6, 12, 13)
	if p := r.promise(0, all[1].Next[0], ballot(99, 0)); p.Outcome != topology.OutcomeClosed {
		t.Errorf("proposal for a pruned generation: %s", p.Outcome)
	}

	empty := newRig(t, 4, 6)
	for _, learner := range []*rig{lagging, empty} {
		learner.m.learner.learnAll(r.ask(4, topology.FetchDecisions{Above: learner.m.history.OpenIDs()}).(topology.Decisions).Decisions)
	}
	expect(lagging, 1, 2, 3, 5, 6, 12, 13)
	expect(empty, 1, 5, 6, 12, 13)
}

// Pruning keeps the length of the history constant, so that cannot reveal a new decision.
func TestViewFollowsAPrunedHistory(t *testing.T) {
	r := member(t, 2, 6)
	r.m.cfg.History = 2
	r.step(LogsTruncated{Decisions: []uuid.UUID{genesisOf(6).Tx}})
	runner := &Runner{machine: r.m, metrics: newMetrics(nil)}
	for round := range uint64(8) {
		d := after(r.gen(0), ballot(2+round, 0), topology.Ordinal(round%2))
		d.NoEnds = true
		r.ask(0, topology.Commit{Decision: d})
		runner.publish(newView(runner.machine, nil))
		if list := runner.Generations(); list[len(list)-1].ID() != d.Next[0].ID() {
			t.Fatalf("the view lacks version %d", d.Next[0].Version)
		}
		r.caughtUp(0, 1, 3)
		r.pass(time.Second)
	}
}
