package schedules

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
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

func TestNewFeaturesNeedLevel7(t *testing.T) {
	s := &Service{cfg: Config{Config: statelog.Config{FeatureLevel: func() topology.FeatureLevel { return topology.Level6 }}}}
	check := func(cron string, skips bool) error {
		return s.normalize(&core.ScheduleDefinition{Topic: "t", ScheduleTiming: core.ScheduleTiming{Cron: cron}, SkipIfUnfinished: skips})
	}
	_, runErr := s.RunSchedule(t.Context(), core.Caller{}, core.ScheduleTarget{Name: "a"})
	for i, err := range []error{runErr, check("0 0 l * *", false), check("@daily", true)} {
		if !errors.Is(err, topology.ErrConflict) {
			t.Errorf("case %d: got %v", i, err)
		}
	}
	err := check("0 0 1 JUL *", false)
	if err != nil {
		t.Error(err)
	}
}
