//go:build integration

package queues_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
)

func TestOutdatedWalkConfirmsNothing(t *testing.T) {
	f := start(t, 1)
	f.receive()
	walkDuring := func(change func()) error {
		confirm, err := f.Core.QueueLeases.(*queues.Leader).BeginWalk(t.Context(), "q", "jobs")
		f.must(err)
		change()
		return confirm()
	}
	patch := func(settings string) func() {
		return func() { f.change(core.QueueChange{Settings: []byte(settings)}) }
	}
	reload := func() { f.must(f.Core.Queues.(*queues.Service).LoseChanges(t.Context(), "q")) }

	if err := walkDuring(reload); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("a walk whose changes were lost returned %v", err)
	}
	if err := walkDuring(patch(`{"maxPerKey":1}`)); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("a walk that does not know of the lanes returned %v", err)
	}
	f.must(walkDuring(patch(`{"maxPerKey":2,"paused":true}`)))
}

func TestPurgeOfNoTopicsIsRejected(t *testing.T) {
	f := start(t, 1)
	f.receive()
	f.add(0, "a")
	resp, err := http.Post(f.URL+"/v1/queues/q/purge", "application/json", strings.NewReader(`{"topics":[]}`))
	f.must(err)
	f.must(resp.Body.Close())
	if resp.StatusCode != http.StatusBadRequest {
		t.Fatalf("status %d", resp.StatusCode)
	}
	f.receive("a")
}

func TestLookupReportsAbsenceOnlyAtACurrentLeader(t *testing.T) {
	f := start(t, 1)
	f.receive()
	const offset = 5
	type offsets = []topology.Offset
	for name, test := range map[string]struct {
		view queues.LeaderView
		want error
	}{
		"current leader":             {queues.LeaderView{Watermarks: offsets{offset}, Begins: offset}, queues.ErrNoJob},
		"new leader that is behind":  {queues.LeaderView{Watermarks: offsets{offset}, Begins: offset + 1}, topology.ErrUnavailable},
		"new leader that catches up": {queues.LeaderView{Watermarks: offsets{offset, offset + 1}}, topology.ErrUnavailable},
		"deposed leader":             {queues.LeaderView{Watermarks: offsets{offset}, Deposed: true}, topology.ErrNotLeader},
	} {
		err := f.Core.QueueLeases.(*queues.Leader).LookUpWith(t.Context(), "q", "jobs", offset, test.view)
		if !errors.Is(err, test.want) {
			t.Errorf("%s: the lookup returned %v, want %v", name, err, test.want)
		}
	}
}

// The outcomes of a local call reach the caller even with an error, and it closes the letters of the retried jobs.
func TestFailedRetryOfDeadJobsReportsNoneAsRetried(t *testing.T) {
	f := start(t, 1)
	f.change(core.QueueChange{Settings: []byte(`{"ordering":"latest"}`)})
	f.add(0, "a")
	f.must(f.settle(core.Settlement{Verdict: core.VerdictDead}, f.receive("a")...))
	reload := func() { f.must(f.Core.Queues.(*queues.Service).LoseChanges(t.Context(), "q")) }

	outcomes, err := f.Core.QueueLeases.(*queues.Leader).RetryDeadAfter(t.Context(), "q", "jobs", reload)
	if !errors.Is(err, topology.ErrUnavailable) || slices.Contains(outcomes, deadletter.Retried) {
		t.Errorf("a retry that has stored nothing returned %v, %v", outcomes, err)
	}
}
