//go:build integration

package queues_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// A request that visited the other queue's ledger would wait for its lock.
func TestRequestAboutOneQueueVisitsNoOtherLedger(t *testing.T) {
	f := start(t, 3)
	f.Create("other-jobs", 1)
	f.Create("new-jobs", 1)
	f.Do("PUT /v1/queues/q", `{"topics":["jobs"]}`, nil)
	f.Do("PUT /v1/queues/other", `{"topics":["other-jobs"]}`, nil)
	f.add(0, "job")
	leader := f.Core.QueueLeases.(*queues.Leader)
	ctx := t.Context()

	progress := func(name string, want int) error {
		partitions := 0
		wholeRing := call.Ranges{token.Range{}}
		err := leader.Progress(ctx, name, wholeRing, func(*topology.Queue, topology.QueuePartition, ledger.Activity) { partitions++ })
		if err == nil && partitions != want {
			return fmt.Errorf("%s has %d partitions, want %d", name, partitions, want)
		}
		return err
	}
	findJob := func() error {
		resp, err := http.Get(f.URL + "/ui/queues/find?id=jobs:0:0")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("find a job: %s", resp.Status)
		}
		return nil
	}
	done := make(chan error, 1)
	requests := func() {
		_, describeErr := f.Core.Queues.DescribeQueue(ctx, core.Caller{}, "q")
		_, workersErr := f.Core.Jobs.Workers(ctx, core.Caller{}, "q")
		_, _, createErr := f.Core.Queues.ChangeQueue(ctx, core.Caller{}, core.QueueChange{Name: "new", Mode: core.QueueEnsure, AddTopics: []string{"new-jobs"}})
		done <- errors.Join(describeErr, workersErr, createErr, progress("q", 3), progress("no-queue", 0), findJob())
	}
	f.must(leader.WhileLocked(ctx, "other-jobs", func() {
		go requests()
		nodetest.Await(t, "the responses", func() bool { return len(done) > 0 })
	}))
	f.must(<-done)
}
