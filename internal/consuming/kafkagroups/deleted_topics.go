package kafkagroups

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DropDeletedTopics durably removes the offsets of deleted topics from the groups that this broker
// coordinates. Without its tombstone (T6), such an offset would apply to a re-created topic.
func (co *Coordinator) DropDeletedTopics(ctx context.Context) error {
	for _, s := range co.logs.Shards() {
		_, err := query(ctx, s, func(m *groupmachine.Machine, reply groupmachine.Reply[[]groupmachine.Fetched]) {
			m.Sweep(time.Now(), time.Time{})
			m.Fetch(core.KafkaOffsetQuery{}, nil, reply) // like every reply, it waits until earlier changes are written
		})
		if err != nil && !errors.Is(err, topology.ErrNotLeader) {
			return err
		}
	}
	return nil
}
