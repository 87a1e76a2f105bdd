package restore

import (
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestS3OnlyTicksThatTheCutLacksAreDueAgain(t *testing.T) {
	id := uuid.New()
	topic := Topic{Topic: manifest.Topic{Name: "t", ID: id.String()}, Original: "t", Action: Create, Logs: []cut.Log{{End: 10}}}
	run := func(tick int64, offset topology.Offset) core.ScheduleRun {
		return core.ScheduleRun{Tick: tick, TopicID: id, Offset: offset}
	}
	for name, c := range map[string]struct {
		last, writing core.ScheduleRun
		want          int64
	}{
		"never fired":             {want: 300},
		"in the cut":              {last: run(200, 9), want: 300},
		"after the cut":           {last: run(200, 10), want: 200},
		"writing after the cut":   {last: run(100, 9), writing: run(200, 10), want: 200},
		"possibly in the cut":     {last: run(100, 8), writing: run(200, 9), want: 300},
		"both after the cut":      {last: run(100, 10), writing: run(200, 11), want: 100},
		"manual, after the cut":   {last: core.ScheduleRun{Tick: 250, TopicID: id, Offset: 10, Manual: true}, want: 300},
		"in a topic that is gone": {last: core.ScheduleRun{Tick: 200, TopicID: uuid.New(), Offset: 10}, want: 300},
	} {
		p := Plan{Topics: []Topic{topic}}
		p.addSchedules([]core.Schedule{{ScheduleDefinition: core.ScheduleDefinition{Topic: "t"}, Next: 300, Last: c.last, Writing: c.writing}})
		if got := p.Schedules[0].Next; got != c.want {
			t.Errorf("%s: the next tick is %d, want %d", name, got, c.want)
		}
	}

	topic.Name = "copy"
	p := Plan{Topics: []Topic{topic}}
	if p.addSchedules([]core.Schedule{{ScheduleDefinition: core.ScheduleDefinition{Topic: "t"}}}); p.Schedules != nil {
		t.Errorf("a renamed topic gets %+v", p.Schedules)
	}
}
