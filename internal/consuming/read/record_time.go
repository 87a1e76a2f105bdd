package read

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// OffsetForRecordTime returns the first record within bounds whose timestamp is at or after when, as
// Kafka's ListOffsets does, or else the end of bounds.
func (s *Service) OffsetForRecordTime(ctx context.Context, t *topology.Topic, p topology.Partition, bounds data.OffsetRange, when time.Time) (topology.Offset, error) {
	found, err := s.Reader.FindTime(ctx, t, p, bounds, max(0, when.UnixMilli())) // negative values are special
	switch {
	case err != nil:
		return 0, readFailure(err)
	case found == core.NoOffset:
		return bounds.To, nil
	}
	return min(found.Offset, bounds.To), nil
}
