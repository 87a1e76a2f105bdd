package console

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// previewSource implements preview.Source with the caller's permissions.
type previewSource struct{ r *request }

func (s previewSource) Topic(ctx context.Context, name string) (core.TopicInfo, error) {
	return s.r.Broker.Metadata.DescribeTopic(ctx, s.r.Caller, name)
}

func (s previewSource) Groups(ctx context.Context, topic string) ([]topology.GroupSummary, error) {
	return s.r.Broker.GroupAdmin.ListGroups(ctx, s.r.Caller, topic)
}

func (s previewSource) Group(ctx context.Context, name string) (topology.GroupDetail, error) {
	return s.r.Broker.GroupAdmin.DescribeGroup(ctx, s.r.Caller, name)
}

func (s previewSource) Queue(ctx context.Context, name string) (topology.Queue, error) {
	return s.r.Broker.Queues.FindQueue(ctx, s.r.Caller, name)
}

func (s previewSource) Schedules(ctx context.Context, topic string) (names []string, _ error) {
	page, err := s.r.Broker.Schedules.ListSchedules(ctx, s.r.Caller, core.ScheduleQuery{Topic: topic, Limit: pageSize})
	for _, schedule := range page.Schedules {
		names = append(names, schedule.Name)
	}
	return names, err
}

func (s previewSource) OpenLetters(ctx context.Context, q core.DeadLetterQuery) (core.DeadLetterCounts, error) {
	return s.r.Broker.DeadLetters.CountDeadLetters(ctx, s.r.Caller, q)
}
