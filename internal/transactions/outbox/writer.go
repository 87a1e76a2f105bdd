package outbox

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

// Writer stores batches exactly once (H2), for another coordinator that keeps them in its own log.
type Writer struct{ s *Service }

// Writer returns the Writer that uses the calls of s.
func (s *Service) Writer() Writer { return Writer{s} }

// Floor returns a committed offset of a batch's partition. It fails unless that accepts writes now.
func (w Writer) Floor(ctx context.Context, b core.SealedBatch) (topology.Offset, error) {
	batches := []redo.Batch{{SealedBatch: b}}
	err := w.s.setFloors(ctx, batches, false)
	return batches[0].Floor, err
}

// Write makes one attempt at the partition's leader. write.Outbox must be unique to the coordinator, so
// only the Service itself may use a partition of topology.OutboxTopic.
func (w Writer) Write(ctx context.Context, write redo.Write) (redo.WriteResult, error) {
	leader, err := w.s.cfg.Cluster.Leader(write.Token)
	if err != nil {
		return redo.WriteResult{}, err
	}
	return w.s.write.At(ctx, leader, write)
}
