package keyorder

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// rig is the leader of partition 1, whose records wait for the first five of partition 0.
type rig struct {
	*Gate
	t *testing.T

	mu          sync.Mutex
	view        topology.Topic // this broker's
	latest      topology.Topic // at the leader of the name
	generation  topology.Version
	finished    bool
	unreachable bool // all other brokers
	queries     []Query
	wakeups     int
}

func runRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		grown := topology.Topic{Name: "t", ID: uuid.New(), Partitions: 2, InitialPartitions: 1}
		grown.Config.KeepKeyOrder = new(true)
		grown.KeyOrder = &topology.KeyOrder{Boundaries: []topology.Boundary{{From: 1, To: 2, Ends: []topology.Offset{5}}}}
		r := &rig{t: t, view: grown, latest: grown, generation: 1}
		r.Gate = New(Config{Topics: r, Lead: r.lead, Ask: r.ask, Wake: func(topology.LogID, string) { r.change(func() { r.wakeups++ }) }})
		defer r.Close()
		test(r)
	})
}

func (r *rig) change(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}

func (r *rig) ByID(uuid.UUID) (t topology.Topic, _ bool) {
	r.change(func() { t = r.view })
	return t, true
}

func (r *rig) Current(context.Context, string) (topology.Topic, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unreachable {
		return topology.Topic{}, topology.ErrUnavailable
	}
	r.view = r.latest
	return r.view, nil
}

func (r *rig) lead(token.Token) (generation topology.Version, _ error) {
	r.change(func() { generation = r.generation })
	return generation, nil
}

func (r *rig) ask(_ context.Context, _ call.Want, q Query) (g call.Gathered[[]topology.PartitionEnd]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queries = append(r.queries, q)
	if r.finished && !r.unreachable {
		g.Parts = append(g.Parts, call.Part[[]topology.PartitionEnd]{Value: q.Records})
	}
	return g
}

func (r *rig) limit(revision int64) (topology.Offset, error) {
	return r.Limit(r.t.Context(), Reader{Name: "g", Revision: revision}, r.latest.Log(1), 0)
}

// expect checks the limit after any round that the first request starts.
func (r *rig) expect(revision int64, want topology.Offset) {
	r.t.Helper()
	_, _ = r.limit(revision)
	time.Sleep(time.Second)
	got, err := r.limit(revision)
	time.Sleep(time.Second)
	synctest.Wait() // unlike the sleep, it orders the round's writes before the caller's reads
	if err != nil || got != want {
		r.t.Fatalf("the limit is %d (%v), want %d", got, err, want)
	}
}

func TestT9UnknownIsNotFinished(t *testing.T) {
	runRig(t, func(r *rig) {
		r.expect(0, 0)
		r.change(func() { r.finished, r.unreachable = true, true })
		r.expect(0, 0)
		r.change(func() { r.unreachable = false })
		r.expect(0, NoLimit)
	})
}

func TestT9NewLeaderConfirmsItsView(t *testing.T) {
	runRig(t, func(r *rig) {
		r.view.KeyOrder = nil
		r.unreachable = true
		if _, err := r.limit(0); !errors.Is(err, ErrUnknown) {
			t.Fatalf("without a confirmed view, the error is %v", err)
		}
		r.change(func() { r.unreachable = false })
		r.expect(0, 0)
	})
}

func TestReaderPastAllBoundariesAsksOnce(t *testing.T) {
	runRig(t, func(r *rig) {
		r.finished = true
		for range 3 {
			if limit, err := r.limit(0); err != nil || limit != NoLimit {
				t.Fatalf("the limit is %d (%v)", limit, err)
			}
			time.Sleep(time.Minute)
		}
		if len(r.queries) != 1 {
			t.Errorf("it made %d queries", len(r.queries))
		}
	})
}

func TestOrdinaryTopicHasNoState(t *testing.T) {
	runRig(t, func(r *rig) {
		r.view = topology.Topic{ID: r.latest.ID, Partitions: 2}
		r.expect(0, NoLimit)
		if len(r.topics) > 0 || len(r.queries) > 0 {
			t.Errorf("state %v, queries %v", r.topics, r.queries)
		}
	})
}

func TestRoundsEndWithTheLastRequest(t *testing.T) {
	runRig(t, func(r *rig) {
		r.expect(0, 0)
		var queries int
		r.change(func() { queries = len(r.queries) })
		time.Sleep(time.Minute)
		r.change(func() {
			if len(r.queries) != queries || r.wakeups != queries {
				t.Errorf("%d queries became %d, with %d wakeups", queries, len(r.queries), r.wakeups)
			}
		})
	})
}

func TestT9LimitsEndWithTheirScope(t *testing.T) {
	for name, end := range map[string]func(r *rig) (revision int64){
		"generation": func(r *rig) int64 { r.generation++; return 0 },
		"revision":   func(*rig) int64 { return 1 },
		"Forget":     func(r *rig) int64 { r.Forget(r.latest.ID, "g"); return 0 },
	} {
		t.Run(name, func(t *testing.T) {
			runRig(t, func(r *rig) {
				r.finished = true
				r.expect(0, NoLimit)
				r.finished = false
				revision := end(r)
				r.expect(revision, 0)
				if asked := r.queries[len(r.queries)-1].Reader.Revision; asked != revision {
					t.Errorf("it asked about revision %d, want %d", asked, revision)
				}
			})
		})
	}
}

func TestT9HoldLastsUntilItsReleaseOrDeadline(t *testing.T) {
	runRig(t, func(r *rig) {
		r.finished = true
		r.expect(0, NoLimit)
		released := Hold{Group: "g", Topic: r.latest.ID, Seek: uuid.New()}
		abandoned := Hold{Group: "g", Topic: r.latest.ID, Seek: uuid.New()}
		_, _ = r.ApplyHold(t.Context(), released, nil)
		_, _ = r.ApplyHold(t.Context(), abandoned, nil)
		r.expect(0, 0)
		released.Release = true
		_, _ = r.ApplyHold(t.Context(), released, nil)
		r.expect(0, 0)
		time.Sleep(maxHold)
		r.expect(0, NoLimit)
	})
}
