package command

import (
	"context"
	"net/http"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// PreviewSource implements preview.Source with the HTTP API.
type PreviewSource struct{ Client *apiclient.Client }

func (s PreviewSource) Topic(ctx context.Context, name string) (core.TopicInfo, error) {
	topic, _, err := s.Client.Topic(ctx, name)
	return topic, err
}

func (s PreviewSource) Groups(ctx context.Context, _ string) ([]topology.GroupSummary, error) {
	groups, _, err := s.Client.Groups(ctx)
	return groups, err
}

func (s PreviewSource) Group(ctx context.Context, name string) (topology.GroupDetail, error) {
	group, _, err := s.Client.Group(ctx, name)
	if apiclient.StatusOf(err) == http.StatusNotFound {
		err = topology.ErrUnknownGroup
	}
	return group, err
}

func (s PreviewSource) Queue(ctx context.Context, name string) (topology.Queue, error) {
	status, _, err := s.Client.Queue(ctx, name)
	return status.Queue, err
}

func (s PreviewSource) Schedules(ctx context.Context, topic string) (names []string, _ error) {
	page, err := s.Client.SchedulePage(ctx, topic, "", false)
	for _, schedule := range page.Schedules {
		names = append(names, schedule.Name)
	}
	return names, err
}

func (s PreviewSource) OpenLetters(ctx context.Context, q core.DeadLetterQuery) (core.DeadLetterCounts, error) {
	return s.Client.CountDeadLetters(ctx, q)
}
