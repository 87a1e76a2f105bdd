// Package preview says what a change would delete, skip or hide. The CLI and the console show these
// previews before they ask, so both give the same numbers in the same words.
//
// A count is an upper bound. One that could not be read is reported as unknown, never as 0.
package preview

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Source reads the cluster with the permissions of the user who makes the change.
type Source interface {
	Topic(ctx context.Context, name string) (core.TopicInfo, error)
	// Groups and Group cover queues too. Groups returns a topic's readers, and possibly others. With an
	// error, it may return a part of the list.
	Groups(ctx context.Context, topic string) ([]topology.GroupSummary, error)
	Group(ctx context.Context, name string) (topology.GroupDetail, error)
	Queue(ctx context.Context, name string) (topology.Queue, error)
	// Schedules returns the first page of the names of a topic's schedules.
	Schedules(ctx context.Context, topic string) ([]string, error)
	// OpenLetters counts dead letters. The count is a lower bound if it has a cursor.
	OpenLetters(ctx context.Context, q core.DeadLetterQuery) (core.DeadLetterCounts, error)
}
