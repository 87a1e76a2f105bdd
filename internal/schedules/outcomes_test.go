package schedules

import (
	"context"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/schedules/timetable"
)

type failingQueues struct{ listErr error }

func (q failingQueues) QueuesByTopic(context.Context) (map[string][]string, error) {
	if q.listErr != nil {
		return nil, q.listErr
	}
	return map[string][]string{"t": {"q"}}, nil
}

func (failingQueues) Entry(context.Context, string, topology.JobID) (topology.QueueEntry, error) {
	return topology.QueueEntry{}, errFault
}

func TestUnknownJobStateStaysUnknown(t *testing.T) {
	var status core.ScheduleStatus
	status.Topic = "t"
	status.AddRun(core.ScheduleRun{Tick: 1, Topic: "t"})
	for _, queues := range []failingQueues{{}, {listErr: errFault}} {
		s := &Service{cfg: Config{Queues: queues}}
		outcomes, err := s.ScheduleOutcomes(t.Context(), core.Caller{}, []core.ScheduleStatus{status})
		if err != nil || outcomes[0].Problem(time.Time{}) != topology.ProblemUnknown {
			t.Errorf("got %+v, %v", outcomes, err)
		}

		call := &timetable.Seal{Topic: "t", Ticks: []timetable.Tick{{Name: "waits", Awaited: status.Runs()}, {Name: "free"}}}
		remaining := newPerformer(&s.cfg).skipUnfinished(t.Context(), call)
		if len(call.Failures) != 1 || len(remaining) != 1 || remaining[0].Name != "free" {
			t.Errorf("%+v may fire, with the results %+v", remaining, call)
		}
	}
}
