package links

import (
	"context"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/importing"
)

// countingLog is empty, and counts the writes to it.
type countingLog struct {
	memoryLog
	commits, writes int
	afterCommit     func()
}

func (l *countingLog) Import(_ context.Context, list []core.Import) {
	l.commits++
	l.writes += len(list)
	l.afterCommit()
}

func TestFailoverGoesOnWhereItRanOutOfTime(t *testing.T) {
	const partitions = 3 * skipsPerCommit
	outOfTime, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := &countingLog{afterCommit: cancel}
	s := New(Config{Importer: importing.New(log), Led: log})
	topic := topology.Topic{ID: uuid.New(), Partitions: partitions, Import: topology.TopicImport{State: topology.ImportFailingOver}}
	q := &question{Topic: topic, Margin: 10}
	for p := range topology.Partition(partitions) {
		q.Partitions = append(q.Partitions, p)
	}
	want := func(ctx context.Context, finished, commits int) {
		t.Helper()
		answers := slices.DeleteFunc(s.skipMargins(ctx, q), func(a answer) bool { return a.Problem != "" || a.Margin.To != q.Margin })
		if len(answers) != finished || log.commits != commits || log.writes != commits*skipsPerCommit {
			t.Fatalf("%d partitions have their margin after %d writes in %d commits, want %d after %d commits",
				len(answers), log.writes, log.commits, finished, commits)
		}
	}

	want(outOfTime, skipsPerCommit, 1)
	s.skips.keepUnfinished([]topology.Topic{topic})
	want(t.Context(), partitions, 3)
	want(t.Context(), partitions, 3)

	q.Margin = 20
	want(t.Context(), partitions, 6)

	topic.Import.State = topology.ImportDone
	s.skips.keepUnfinished([]topology.Topic{topic})
	if n := len(s.skips.byLog); n != 0 {
		t.Errorf("%d skips are remembered after the topic has opened", n)
	}
}
