package core

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// SQSQueues finds the queues that SQS clients see: each queue that reads the topic with its own name. Any
// other name yields topology.ErrUnknownGroup.
//
// SQS's producers look queues up too, so these operations need only describe on the topic.
type SQSQueues interface {
	SQSMoves

	// FindSQSQueue returns the current definition.
	FindSQSQueue(ctx context.Context, c Caller, name string) (SQSQueue, error)
	// CachedSQSQueue is like FindSQSQueue, but the result has no tags. It may miss the last
	// second's changes at other brokers, and more of them while the queue's coordinator is unavailable.
	CachedSQSQueue(ctx context.Context, c Caller, name string) (SQSQueue, error)
	// CountSQSQueue counts the jobs in the queue's own topic.
	CountSQSQueue(ctx context.Context, c Caller, name string) (topology.QueueCounts, error)
	// ListSQSQueues returns the definitions by name, without Queue.SQS. It reads no ledger. If
	// deadLetterTopic is set, it omits the queues that have another.
	ListSQSQueues(ctx context.Context, c Caller, deadLetterTopic string) ([]topology.Queue, error)
	// DeleteSQSQueue is like Queues.DeleteQueue, but first deletes an owned topic that no other queue or group reads.
	// It needs the permissions to delete both.
	DeleteSQSQueue(ctx context.Context, c Caller, name string) error
}

// SQSQueue is a queue with its topic. It must not be modified.
type SQSQueue struct {
	*topology.Queue
	Topic       *topology.Topic // nil if it does not exist
	RetentionMS int64           // of Topic; negative if records do not expire
}

// RetentionOf returns SQSQueue.RetentionMS for a topic's effective settings.
func RetentionOf(config topology.TopicConfig) int64 {
	if !config.Deletes() || config.RetentionMS == nil {
		return -1
	}
	return *config.RetentionMS
}

// OwnsTopic reports whether the topic was created for the queue.
func (q *SQSQueue) OwnsTopic() bool {
	return q.SQS != nil && q.Topic != nil && q.SQS.OwnedTopic == q.Topic.ID
}
