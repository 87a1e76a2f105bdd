package ownership

import (
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

func TestO13PruningKeepsTheChainUsable(t *testing.T) {
	// Brokers 2 and 4 of 6 do not replicate the first range, so they get no ends.
	r, lagging := member(t, 2, 6), member(t, 4, 6)
	r.m.cfg.History = 2
	r.step(LogsCut{Decisions: []uuid.UUID{genesisOf(6).Tx}})
	var all []topology.Decision
	for round := range uint64(12) {
		d := after(r.gen(0), ballot(2+round, 0), topology.Ordinal(round%2))
		d.NoEnds, d.Forced = true, d.Next[0].Version == 6
		r.ask(0, topology.Commit{Decision: d})
		all = append(all, d)
	}
	lagging.m.learnAll(all[:2])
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
	expect(r, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13) // older releases could not read a gap
	r.setLevel(topology.Level3)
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
		learner.m.learnAll(r.ask(4, topology.FetchDecisions{Above: learner.m.open}).(topology.Decisions).Decisions)
	}
	expect(lagging, 1, 2, 3, 5, 6, 12, 13)
	expect(empty, 1, 5, 6, 12, 13)
}

// Pruning keeps the length of the history constant, so that cannot reveal a new decision.
func TestViewFollowsAPrunedHistory(t *testing.T) {
	r := member(t, 2, 6)
	r.m.cfg.History = 2
	r.setLevel(topology.Level3)
	r.step(LogsCut{Decisions: []uuid.UUID{genesisOf(6).Tx}})
	runner := &Runner{machine: r.m, metrics: newMetrics(nil)}
	for round := range uint64(8) {
		d := after(r.gen(0), ballot(2+round, 0), topology.Ordinal(round%2))
		d.NoEnds = true
		r.ask(0, topology.Commit{Decision: d})
		runner.publish()
		if list := runner.Generations(); list[len(list)-1].ID() != d.Next[0].ID() {
			t.Fatalf("the view lacks version %d", d.Next[0].Version)
		}
		r.pass(time.Second)
	}
}
