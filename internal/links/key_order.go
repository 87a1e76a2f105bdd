package links

import (
	"context"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// lowerBoundaries fits the boundaries of a topic that is failing over to its ends, which the source's
// may have exceeded by more than the margin.
func (s *Service) lowerBoundaries(ctx context.Context, t *topology.Topic, skipped []answer) error {
	ends := make([]topology.Offset, t.Partitions)
	for _, a := range skipped {
		ends[a.Partition] = a.Margin.To
	}
	return manifest.LowerBoundaries(ctx, s.cfg.Catalog, t, ends)
}
