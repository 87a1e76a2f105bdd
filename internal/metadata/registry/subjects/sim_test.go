package subjects

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// sim runs brokers against a leader that fails over. Proposals are delayed and repeated, appends are
// repeated, and a failover keeps any prefix of the batch in flight.
type sim struct {
	t   *testing.T
	rng *rand.Rand

	leader   *Machine
	inFlight *journal.Batch
	log      [][]byte
	start    int

	brokers   [3]simBroker
	proposals []Proposal
	plans     map[string]simPlan // by the id of the change
	verdicts  map[string]Verdict

	// The model applies each change once, when it first reaches the log.
	model   *State
	history []string // of model
	stored  map[string]bool
	meaning map[int32]string // of every id that was ever assigned

	snapshots, resets, rebased int
}

// simPlan derives a change. Applied to the state that the change is stored after, it must yield that change.
type simPlan struct {
	derive  func(*State) (Change, error)
	basis   string // the state that it was first derived from
	rebases bool
}

type simBroker struct {
	copy     Copy
	waiting  bool
	state    *State // the last complete one
	dump     string // of state, when it was returned
	position string
}

func dump(s *State) string {
	text, _ := json.Marshal([]any{s.Export(), s.bytes, s.held, s.ids.size})
	return string(text)
}

// TestFailovers checks G1, G2, G3 and G4.
func TestFailovers(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	list := seeds.Range(1, 12)
	changes, snapshots, resets, rebased := 0, 0, 0, 0
	for _, seed := range list {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			s := &sim{
				t: t, rng: rand.New(rand.NewPCG(seed, 0)), model: newState(),
				plans: map[string]simPlan{}, verdicts: map[string]Verdict{}, stored: map[string]bool{}, meaning: map[int32]string{},
			}
			s.history = []string{dump(s.model)}
			s.failOver()
			for range 2500 {
				s.step()
			}
			changes, snapshots, resets = changes+len(s.history), snapshots+s.snapshots, resets+s.resets
			rebased += s.rebased
		})
	}
	if t.Logf("%d changes, %d snapshots, %d resets, %d rebased", changes, snapshots, resets, rebased); len(list) >= 12 && (snapshots == 0 || resets == 0 || rebased == 0) {
		t.Error("the simulations do not reach snapshots and rebases")
	}
}

func (s *sim) step() {
	b := &s.brokers[s.rng.IntN(len(s.brokers))]
	switch n := s.rng.IntN(100); {
	case n < 35:
		s.sync(b)
	case n < 60:
		s.plan(b)
	case n < 75 && len(s.proposals) > 0:
		s.deliver(s.proposals[max(0, len(s.proposals)-1-int(s.rng.ExpFloat64()*2))])
	case n < 98:
		s.write()
	default:
		s.failOver()
	}
}

func (s *sim) sync(b *simBroker) {
	if b.waiting {
		return
	}
	b.waiting = true
	floor := len(s.history) - 1
	s.leader.Since(b.copy.Position(), func(p Page, err error) {
		if b.waiting = false; err != nil {
			return
		}
		if p.Reset {
			s.resets++
		}
		if state := b.copy.Add(p); state != nil {
			if b.state != nil && dump(b.state) != b.dump {
				s.t.Fatal("a state changed after it was returned")
			}
			b.state, b.dump, b.position = state, dump(state), b.copy.Position()
			if !slices.Contains(s.history[floor:], b.dump) {
				s.t.Fatalf("G4: a copy is stale or was never stored: %s", b.dump)
			}
		}
	})
}

func (s *sim) plan(b *simBroker) {
	if b.state == nil {
		return
	}
	pick := func(list ...string) string { return list[s.rng.IntN(len(list))] }
	subject, version := pick("a", "b", "c"), int32(1+s.rng.IntN(3))
	var derive func(*State) (Change, error)
	reads := ReadsOf(subject)
	switch n := s.rng.IntN(20); {
	case n < 8:
		v := core.SchemaVersion{Subject: subject, Owner: pick("x", "y"), Schema: core.Schema{Type: "AVRO", Text: fmt.Sprint(s.rng.IntN(8))}}
		if n < 2 {
			v.References = []core.SchemaReference{{Name: "r", Subject: pick("a", "b"), Version: version}}
			reads = ReadsOf(subject, v.References[0].Subject)
		}
		v.Identity = fmt.Sprint(v.Schema)
		derive = func(state *State) (Change, error) {
			_, c, err := state.Register(v, func() error { return nil })
			return c, err
		}
	case n < 9: // another registry's version, whose id may have had any meaning here
		v := core.SchemaVersion{Subject: subject, Version: version, ID: 1 + s.rng.Int32N(b.state.lastID+1), Schema: core.Schema{Type: "AVRO", Text: fmt.Sprint(s.rng.IntN(8))}}
		v.Identity, reads = fmt.Sprint(v.Schema), nil
		derive = func(state *State) (Change, error) {
			_, c, err := state.Follow(v, true)
			return c, err
		}
	case n < 14:
		derive = func(state *State) (Change, error) { return state.DeleteVersion(subject, version, n%2 == 0) }
	case n < 19:
		derive = func(state *State) (Change, error) { return state.DeleteSubject(subject, n%2 == 0) }
	default:
		options := core.SubjectOptions{CompatibilityGroup: pick("", "g"), DefaultMetadata: core.JSONObject(pick("", `{"sensitive": ["<"]}`))}
		settings := core.SubjectSettings{Compatibility: pick("", "FULL", "NONE"), SubjectOptions: options, Owner: pick("x", "y")}
		derive = func(state *State) (Change, error) { return state.Configure(subject, settings, false) }
	}
	if s.rng.IntN(4) == 0 { // a broker of 0.3.0
		reads = nil
	}
	if c, err := derive(b.state); err == nil && !c.IsZero() {
		c.ID = fmt.Sprint("change-", len(s.proposals))
		s.plans[c.ID] = simPlan{derive, b.dump, reads != nil}
		s.proposals = append(s.proposals, Proposal{b.position, c, reads})
		if s.rng.IntN(2) == 0 {
			s.deliver(Proposal{b.position, c, reads})
		}
	}
}

func (s *sim) deliver(p Proposal) {
	s.leader.Commit(p, func(v Verdict, err error) {
		if err != nil {
			return
		}
		if s.verdicts[p.Change.ID] = v; v != Forgotten && (v == Committed) != s.stored[p.Change.ID] {
			s.t.Fatalf("G1: %s is reported as %s, but stored is %v", p.Change.ID, v, s.stored[p.Change.ID])
		}
	})
}

func (s *sim) write() {
	if s.inFlight == nil {
		if s.leader.journal.HasUnwritten() {
			s.inFlight = new(s.leader.journal.Unwritten())
		}
		return
	}
	batch := *s.inFlight
	if s.rng.IntN(4) == 0 { // a failed attempt
		s.append(batch.Records[:s.rng.IntN(len(batch.Records)+1)])
		return
	}
	if batch.Snapshot > 0 { // a read starts at a batch, which may have earlier records
		s.start = len(s.log) + s.rng.IntN(batch.Snapshot+1)
		s.snapshots++
	}
	s.append(batch.Records)
	s.inFlight = nil
	s.leader.journal.Written(batch)
}

func (s *sim) append(records [][]byte) {
	s.log = append(s.log, records...)
	for _, record := range records {
		var c Change
		if err := json.Unmarshal(record, &c); err != nil {
			s.t.Fatal(err)
		}
		if strings.Contains(c.ID, "/") || s.stored[c.ID] {
			continue
		}
		plan := s.plans[c.ID]
		moved := plan.basis != s.history[len(s.history)-1]
		want, err := plan.derive(s.model)
		want.ID = c.ID
		if encoded, _ := json.Marshal(want); err != nil || string(encoded) != string(record) {
			s.t.Fatalf("G1: stored %s, but the state yields %s, %v", record, encoded, err)
		}
		if plan.rebases && moved {
			s.rebased++
		} else if !plan.rebases && (moved || s.verdicts[c.ID] != "") {
			s.t.Fatalf("G1: %s was derived from another state, or already had the verdict %q", c.ID, s.verdicts[c.ID])
		}
		s.stored[c.ID] = true
		s.model.apply(c)
		s.history = append(s.history, dump(s.model))
		s.checkModel()
	}
}

func (s *sim) checkModel() {
	for v := range s.model.All() {
		if old, ok := s.meaning[v.ID]; ok && old != v.Identity {
			s.t.Fatalf("G2: id %d meant %s, and now %s", v.ID, old, v.Identity)
		}
		s.meaning[v.ID] = v.Identity
		if got, want := s.model.WithID(v.ID), s.model.Select(func(other *core.SchemaVersion) bool { return other.ID == v.ID }); !reflect.DeepEqual(got, want) {
			s.t.Fatalf("the index has %+v, want %+v", got, want)
		}
		for _, r := range v.References {
			if target := s.model.find(r.Subject, r.Version); target == nil || target.Deleted && !v.Deleted {
				s.t.Fatalf("G3: %+v refers to a deleted version", *v)
			}
		}
	}
}

func (s *sim) failOver() {
	if s.inFlight != nil {
		s.append(s.inFlight.Records[:s.rng.IntN(len(s.inFlight.Records)+1)])
	}
	if s.leader != nil {
		s.leader.Close(topology.ErrNotLeader)
	}
	s.leader, s.inFlight = NewMachine(1000), nil
	s.leader.pageBytes = 1000
	for _, record := range s.log[s.start:] {
		if err := s.leader.Apply(record); err != nil {
			s.t.Fatal(err)
		}
	}
	if len(s.leader.history) != len(s.leader.position) { // a copy would skip or repeat changes
		s.t.Fatal("G1: a new leader has a change twice")
	}
	if got, want := dump(s.leader.state), s.history[len(s.history)-1]; got != want {
		s.t.Fatalf("G1: a new leader has\n%s\nwant\n%s", got, want)
	}
}

// BenchmarkGrowth registers a version, follows it and reads it by id and GUID, in registries of several sizes.
func BenchmarkGrowth(b *testing.B) {
	for _, size := range []int{200, 2000, 20_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			change := func(state *State, n int) (core.SchemaVersion, Change) {
				v, c, err := state.Register(core.SchemaVersion{Subject: fmt.Sprint(n), Identity: fmt.Sprintf("%-64d", n)}, func() error { return nil })
				if err != nil {
					b.Fatal(err)
				}
				return v, c
			}
			state := newState()
			for n := range size {
				_, c := change(state, n)
				state.apply(c)
			}
			for b.Loop() {
				v, c := change(state, size)
				next := (&Copy{state: state, shared: true}).Add(Page{Changes: []Change{c}})
				if len(next.WithID(v.ID))+len(next.WithGUID(v.EffectiveGUID())) != 2 {
					b.Fatal("the version is missing")
				}
			}
		})
	}
}
