package standby

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fakeQueues has the queue "q" on the topic "t".
type fakeQueues struct {
	Queues
	replaced int
	imported []string
}

func (*fakeQueues) Definitions(context.Context) ([]manifest.Queue, error) {
	return []manifest.Queue{{Queue: topology.Queue{Name: "q", Topics: []string{"t"}}}}, nil
}

func (*fakeQueues) Revisions(context.Context, *topology.Topic, topology.Partition) (map[string]int64, error) {
	return map[string]int64{"q": 1}, nil
}

func (q *fakeQueues) Replace(context.Context, string, int64, *manifest.Queue) error {
	q.replaced++
	return nil
}

func (q *fakeQueues) ImportLedger(_ context.Context, _ *topology.Topic, _ topology.Partition, l manifest.Ledger, _ func() bool) error {
	q.imported = append(q.imported, string(l.State))
	return nil
}

// fakeSchedules has the schedule "s" on the topic "t".
type fakeSchedules struct {
	Schedules
	replaced int
}

func (*fakeSchedules) Export(context.Context) ([]core.Schedule, error) {
	return []core.Schedule{{Name: "s", ScheduleDefinition: core.ScheduleDefinition{Topic: "t"}}}, nil
}

func (s *fakeSchedules) Replace(_ context.Context, _, want map[string]*core.Schedule) error {
	s.replaced += len(want)
	return nil
}

var sourceID = uuid.UUID{1}

// topicView shows a standby topic, whatever the leader of its name knows.
type topicView struct{ outdated error }

func (topicView) Lookup(name string) (topology.Topic, bool) {
	state := topology.TopicImport{State: topology.ImportFollowing, Source: "link", SourceID: sourceID.String(), Jobs: true}
	return topology.Topic{Name: name, ID: uuid.UUID{2}, Import: state}, true
}

func (v topicView) MoveImport(_ context.Context, t *topology.Topic, _ topology.ImportState) (topology.Topic, error) {
	return *t, v.outdated
}

func TestM12OnlyCurrentStandbyTopicsFollow(t *testing.T) {
	for name, c := range map[string]struct {
		view      topicView
		covered   map[string]uuid.UUID
		deletions int
	}{
		"following":     {covered: map[string]uuid.UUID{"t": sourceID}, deletions: 1},
		"opened":        {covered: map[string]uuid.UUID{"t": sourceID}, view: topicView{topology.ErrConflict}},
		"created again": {covered: map[string]uuid.UUID{"t": {9}}},
		"withheld":      {covered: map[string]uuid.UUID{"other": sourceID}},
	} {
		queues := new(fakeQueues)
		schedules := new(fakeSchedules)
		Cluster{c.view, queues, schedules}.Follow(t.Context(), "link", &manifest.Jobs{Topics: c.covered})
		if queues.replaced != c.deletions || schedules.replaced != c.deletions {
			t.Errorf("%s: deleted %d queues and %d schedules, want %d of each", name, queues.replaced, schedules.replaced, c.deletions)
		}
	}
}

type fakeMirror struct{ end, sourceEnd topology.Offset }

func (m *fakeMirror) End() topology.Offset { return m.end }
func (m *fakeMirror) MayImport() bool      { return true }

func (m *fakeMirror) FetchLedgers(context.Context, string) (*manifest.Ledgers, error) {
	state := fmt.Sprint(int64(m.sourceEnd))
	return &manifest.Ledgers{Digest: state, End: m.sourceEnd, Queues: []manifest.Ledger{{State: []byte(state)}}}, nil
}

func TestM13ProgressFollowsTheRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queues := new(fakeQueues)
		mirror := new(fakeMirror)
		progress := NewProgress(queues, mirror, nil, 0)
		var began []time.Time
		for i, step := range []struct {
			mirror   fakeMirror
			imported string
			asOf     int // the step whose time the status states, or -1
		}{
			{fakeMirror{5, 10}, "[]", -1},
			{fakeMirror{9, 20}, "[]", -1},
			{fakeMirror{15, 30}, "[10]", 0}, // a mirror that always lags still advances
			{fakeMirror{40, 40}, "[10 30 40]", 3},
			{fakeMirror{40, 40}, "[10 30 40]", 4},
		} {
			time.Sleep(time.Minute)
			began = append(began, time.Now())
			*mirror = step.mirror
			_, err := progress.Copy(t.Context())
			isCurrent := step.asOf == i
			if isCurrent != (err == nil) || fmt.Sprint(queues.imported) != step.imported {
				t.Fatalf("step %d: imported %v, error %v", i, queues.imported, err)
			}
			var want time.Time
			if step.asOf >= 0 {
				want = began[step.asOf]
			}
			if !progress.Status().Time.Equal(want) {
				t.Errorf("step %d: status %+v, want the time %v", i, progress.Status(), want)
			}
		}
	})
}

// noQueues calls afterListing before it reports that a partition has no queue.
type noQueues struct {
	Queues
	afterListing func()
}

func (q *noQueues) Revisions(context.Context, *topology.Topic, topology.Partition) (map[string]int64, error) {
	q.afterListing()
	return nil, nil
}

func TestNewQueueMakesTheProgressUnknown(t *testing.T) {
	queues := new(noQueues)
	progress := NewProgress(queues, new(fakeMirror), nil, 0)

	queues.afterListing = progress.ExpectQueues
	_, err := progress.Copy(t.Context())
	status := progress.Status()
	if err != nil || status == nil || !status.Time.IsZero() {
		t.Errorf("after a copy that missed the queue: status %+v, error %v", status, err)
	}

	queues.afterListing = func() {}
	_, err = progress.Copy(t.Context())
	if err != nil || progress.Status() != nil {
		t.Errorf("after a later copy without queues: status %+v, error %v", progress.Status(), err)
	}
}
