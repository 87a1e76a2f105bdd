package preview

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// outage is a cluster that can list the group g, and read nothing else.
type outage struct{}

func (outage) Topic(context.Context, string) (core.TopicInfo, error) {
	return core.TopicInfo{Logs: []core.PartitionInfo{{EndUnknown: true}}}, nil
}

func (outage) Groups(context.Context, string) ([]topology.GroupSummary, error) {
	return []topology.GroupSummary{{Name: "g", Topics: []string{"t"}}}, topology.ErrUnavailable
}

func (outage) Group(context.Context, string) (topology.GroupDetail, error) {
	return topology.GroupDetail{}, topology.ErrUnavailable
}

func (outage) Queue(context.Context, string) (topology.Queue, error) {
	return topology.Queue{}, topology.ErrUnavailable
}

func (outage) Schedules(context.Context, string) ([]string, error) {
	return nil, topology.ErrUnavailable
}

func (outage) OpenLetters(context.Context, core.DeadLetterQuery) (core.DeadLetterCounts, error) {
	return core.DeadLetterCounts{}, topology.ErrUnavailable
}

func TestPreviewsSayWhatTheyCouldNotRead(t *testing.T) {
	items, _, err := TopicDeletion(t.Context(), outage{}, "t")
	want := []string{
		"0 or more records",
		"any queues and groups that could not be listed",
		`an unknown number of unfinished records of group "g"`,
		"the target of any schedules, which could not be listed",
	}
	if err != nil || !slices.Equal(items, want) {
		t.Errorf("deletion: %q, %v", items, err)
	}

	q := topology.Queue{Name: "q", QueueSettings: topology.DefaultQueueSettings("q", false)}
	warning := DeadLetterTopicChange(t.Context(), outage{}, q, "other")
	if !strings.Contains(warning, "an unknown number of open dead letters in dlq.q") {
		t.Errorf("dead letters: %q", warning)
	}

	if seek := SeekOf(t.Context(), outage{}, "g", topology.SeekRequest{Topic: "t"}, nil); !seek.RetriesUnknown {
		t.Errorf("seek: %+v", seek)
	}
}
