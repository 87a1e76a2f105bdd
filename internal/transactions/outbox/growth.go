package outbox

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

// The batches of a decided transaction cannot be placed again, so a growth that keeps key order waits
// for them (T8). A coordinator that has seen the growth accepts no further batches with the old count,
// and the broker that submitted those seals the transaction again.

// maxPlacements limits how often one request is sealed.
const maxPlacements = 3

var errOutdated = fmt.Errorf("%w: the transaction was not started, because a topic is getting more partitions", topology.ErrUnavailable)

// AwaitTopic returns once no transaction that this broker coordinates has records for the topic left.
func (s *Service) AwaitTopic(ctx context.Context, topic uuid.UUID) error {
	return s.driver.Drain(ctx, func(m *redo.Machine) bool { return !m.WritesTo(topic) })
}

// placements returns submission.PlacedWith.
func placements(batches []redo.Batch) map[string]int {
	var counts map[string]int
	for _, b := range batches {
		if b.PlacedWith == 0 {
			continue
		}
		if counts == nil {
			counts = map[string]int{}
		}
		counts[b.Topic] = b.PlacedWith
	}
	return counts
}

// isOutdated reports whether a batch of sub would be written beyond a boundary with the count before it.
func (s *Service) isOutdated(sub *submission) bool {
	return slices.ContainsFunc(sub.Batches, func(b redo.Batch) bool {
		t, _ := s.cfg.Topics.ByID(b.TopicID)
		return t.IsGrowing() || t.IsOutdated(sub.PlacedWith[b.Topic])
	})
}

// refreshTopics updates this broker's view of the topics of the batches.
func (s *Service) refreshTopics(ctx context.Context, batches []redo.Batch) error {
	for i, b := range batches {
		if i > 0 && batches[i-1].Topic == b.Topic {
			continue
		}
		if _, err := s.cfg.Topics.Current(ctx, b.Topic); err != nil {
			return unavailable(err)
		}
	}
	return nil
}
