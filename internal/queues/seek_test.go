package queues_test

import (
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/queues"
)

func TestSeekCountsJobsThatAreStoredMeanwhile(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 1).Broker(0), t}
		f.Create("jobs", 1)
		f.change(core.QueueChange{AddTopics: []string{"jobs"}})
		f.add(0, "a", "b", "c")
		f.must(f.settle(core.Settlement{}, f.receive("a", "b", "c")[1:]...))

		synctest.Wait() // the service is idle
		service := f.Core.Queues.(*queues.Service)
		service.AroundPlanSeek(func() { f.add(0, "new") })

		request := topology.SeekRequest{Topic: "jobs", To: topology.SeekLatest, DryRun: true}
		changes, err := f.Core.GroupAdmin.SeekGroup(t.Context(), core.Caller{}, "q", request)
		f.must(err)
		c := changes[0]
		const skipped = 2 // "a", and the job that was stored before the target was resolved
		if c.To != 4 || c.MaxSkipped < skipped || c.MaxRepeated != 0 {
			t.Errorf("got %+v, want a seek to offset 4 that may skip %d jobs and repeats none", c, skipped)
		}
	})
}
