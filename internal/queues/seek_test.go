package queues_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
)

func TestSeekCountsJobsThatAreStoredMeanwhile(t *testing.T) {
	f := start(t, 1)
	f.change(core.QueueChange{AddTopics: []string{"jobs"}})
	f.add(0, "a")
	f.Core.Queues.(*queues.Service).BeforePlanSeek(func() { f.add(0, "b", "c") })

	request := topology.SeekRequest{Topic: "jobs", To: topology.SeekLatest}
	changes, err := f.Core.GroupAdmin.SeekGroup(t.Context(), core.Caller{}, "q", request)
	f.must(err)
	if len(changes) != 1 || changes[0].To != 3 || changes[0].MaxSkipped != 3 {
		t.Errorf("got %+v, want a seek to offset 3 that skips 3 jobs", changes)
	}
	f.receive()
}
