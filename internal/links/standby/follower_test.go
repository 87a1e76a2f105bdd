package standby

import (
	"context"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// racingSite moves its topic to another state just before the first schedule is stored.
type racingSite struct {
	Schedules
	next   topology.ImportState
	topic  topology.Topic
	stored map[string]*core.Schedule
}

func (s *racingSite) Lookup(string) (topology.Topic, bool) { return s.topic, true }

func (s *racingSite) MoveImport(_ context.Context, t *topology.Topic, _ topology.ImportState) (topology.Topic, error) {
	if t.Import != s.topic.Import {
		return topology.Topic{}, topology.ErrConflict
	}
	return s.topic, nil
}

func (*racingSite) Export(context.Context) ([]core.Schedule, error) { return nil, nil }

func (s *racingSite) Replace(_ context.Context, _, want map[string]*core.Schedule) error {
	s.topic.Import.State = s.next
	for name, schedule := range want {
		s.stored[name] = schedule
	}
	return nil
}

func TestLateScheduleDoesNotOutliveItsTopic(t *testing.T) {
	source := &manifest.Jobs{
		Topics:    map[string]uuid.UUID{"t": sourceID},
		Schedules: []core.Schedule{{Name: "s", ScheduleDefinition: core.ScheduleDefinition{Topic: "t"}}},
	}
	for next, stays := range map[topology.ImportState]bool{
		topology.ImportFollowing:   true,
		topology.ImportFailingOver: true,
		topology.ImportRetiring:    false,
	} {
		site := &racingSite{next: next, stored: map[string]*core.Schedule{}}
		site.topic, _ = topicView{}.Lookup("t")
		Cluster{site, new(fakeQueues), site}.Follow(t.Context(), "link", source)
		if exists := site.stored["s"] != nil; exists != stays {
			t.Errorf("%s: the schedule exists: %t", next, exists)
		}
	}
}
