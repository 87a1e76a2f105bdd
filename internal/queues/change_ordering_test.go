//go:build integration

package queues_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func (f fixture) tryOrdering(ordering string) error {
	return f.tryChange(core.QueueChange{Name: "q", Force: true, Settings: fmt.Appendf(nil, `{"ordering":%q}`, ordering)})
}

func TestQ8OrderingChangesWhileAQueueIsEmpty(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 3).Broker(0), t}
		f.Create("jobs", 3)
		wantConflict := func(when string) {
			t.Helper()
			if err := f.tryOrdering("key"); !errors.Is(err, topology.ErrConflict) {
				t.Fatalf("with a %s job: got %v", when, err)
			}
		}
		f.receive() // a worker creates the queue
		f.add(0, "old")
		wantConflict("ready")
		leased := f.receive("old")
		wantConflict("leased")
		f.must(f.settle(core.Settlement{}, leased...))
		f.addDelayed(1, "reminder")
		wantConflict("delayed")
		f.cancel(1, 0)

		var programs sync.WaitGroup
		for range 4 {
			programs.Go(func() {
				if err := f.tryOrdering("key"); err != nil {
					t.Error(err)
				}
			})
		}
		programs.Wait()
		f.add(0, "a1", "a2")
		for _, value := range []string{"a1", "a2"} {
			f.must(f.settle(core.Settlement{}, f.receive(value)...))
		}

		f.must(f.tryOrdering("latest"))
		f.add(0, "a3", "a4")
		f.receive("a4")
		if s := f.status(); s.Acked != 3 || s.Canceled != 1 || s.Paused {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestQ8DeclarationReplacesNoChosenOrdering(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 1).Broker(0), t}
		f.Create("jobs", 1)
		declare := func(ordering string) error {
			return f.tryChange(core.QueueChange{Name: "q", Settings: []byte(`{"ordering":` + ordering + `}`)})
		}
		f.receive() // a worker creates the queue
		f.must(declare("null"))
		f.must(declare(`"latest"`))
		for _, step := range []struct{ chosen, declared string }{{"key", `"latest"`}, {"key", "null"}, {"none", `"latest"`}} {
			f.must(f.tryOrdering(step.chosen))
			f.must(declare(`"` + step.chosen + `"`))
			err := declare(step.declared)
			if got := f.status().Ordering; got != step.chosen || !errors.Is(err, topology.ErrConflict) {
				t.Errorf("%+v: the ordering is %s, and the declaration returned %v", step, got, err)
			}
		}
	})
}

// Two jobs of a key arrive at each moment of the change, and a worker asks for them at once.
func TestQ8JobThatRacesAChangeOfOrderingRunsOnce(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		f := fixture{c.Broker(0), t}
		f.Create("jobs", 3)
		f.receive()
		c.Slow(2, 10*time.Millisecond) // the other leaders then wait between the check and the change
		changes := map[bool]int{}
		for round := range 40 {
			changed := make(chan error)
			go func() { changed <- f.tryOrdering("key") }()
			time.Sleep(time.Duration(round) * 5 * time.Millisecond)
			f.add(round%3, "a1", "a2")
			first, err := f.tryReceive(t.Context(), 2, 20*time.Second, nil)
			f.must(err)
			err = <-changed
			if err != nil && !errors.Is(err, topology.ErrConflict) {
				t.Fatal(err)
			}
			isOrdered := err == nil
			changes[isOrdered]++

			wantAtOnce := map[bool]int{true: 1, false: 2}[isOrdered]
			if len(first) != wantAtOnce {
				t.Fatalf("round %d: received %v, and the change returned %v", round, first, err)
			}
			f.must(f.settle(core.Settlement{}, first...)) // no lease was lost
			if isOrdered {
				f.must(f.settle(core.Settlement{}, f.receive("a2")...))
			}
			f.receive()
			f.must(f.tryOrdering("none"))
		}
		if changes[true] == 0 || changes[false] == 0 {
			t.Errorf("the rounds do not span the change: %v", changes)
		}
	})
}
