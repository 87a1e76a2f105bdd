package node

import (
	"context"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// topicUsage sums up what the leaders report of each topic. A sum covers fewer partitions than the
// topic has if a leader has not responded.
type topicUsage func(context.Context) map[uuid.UUID]topology.TopicUsage

func (n *node) newTopicUsage() topicUsage {
	query := call.NewQuery(n.calls, "console/topics", n.leadership, call.Lease, n.admin.TopicUsage)
	return func(ctx context.Context) map[uuid.UUID]topology.TopicUsage {
		sums := map[uuid.UUID]topology.TopicUsage{}
		for _, part := range query.Gather(ctx, call.All, call.None{}, 0).Parts {
			for topic, usage := range part.Value {
				sum := sums[topic]
				sum.Partitions += usage.Partitions
				sum.Records += usage.Records
				sum.Bytes += usage.Bytes
				sum.Recent += usage.Recent
				sums[topic] = sum
			}
		}
		return sums
	}
}
