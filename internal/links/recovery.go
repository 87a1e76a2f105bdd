package links

import (
	"context"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/importing"
)

// deferredGap is what forced recoveries have left out of a mirror so that it could resume (O17). Their
// survivors may have missed records, or that the topic was open, so it skips the gap when it opens (M10).
type deferredGap struct {
	margin    topology.Offset                        // 0 without a recovery
	committed map[topology.Partition]topology.Offset // the highest of any group
}

// groupReader returns the committed offsets of all groups, unless a range cannot be read.
type groupReader func() []manifest.GroupOffsets

// readGroupsOnce lets the topics of a request share one read. A failover must not wait for a range
// that has no quorum, so after an error the margin alone separates old offsets from new ones.
func (s *Service) readGroupsOnce(ctx context.Context) groupReader {
	return sync.OnceValue(func() []manifest.GroupOffsets {
		var kafka []manifest.GroupOffsets
		native, err := s.groups.Native(ctx)
		if err == nil { // otherwise it would wait for the same range again
			kafka, err = s.groups.Kafka(ctx)
		}
		if err != nil {
			s.cfg.Logger.Warn().Err(err).Msg("cannot read all groups; recovered mirrors may open below their offsets")
		}
		return append(native, kafka...)
	})
}

func (s *Service) deferredGapOf(t *topology.Topic, readGroups groupReader) deferredGap {
	gap := deferredGap{committed: map[topology.Partition]topology.Offset{}}
	for p := range topology.Partition(t.Partitions) {
		gap.margin = max(gap.margin, s.deferredMargin(t, p))
	}
	if gap.margin == 0 {
		return gap
	}
	for _, group := range readGroups() {
		for _, in := range group.Topics {
			if in.Topic != t.Name {
				continue
			}
			for _, pair := range in.Offsets {
				p := topology.Partition(pair[0])
				gap.committed[p] = max(gap.committed[p], topology.Offset(pair[1]))
			}
		}
	}
	return gap
}

// deferredMargin returns the sum of the margins that recoveries have deferred for a partition.
func (s *Service) deferredMargin(t *topology.Topic, p topology.Partition) (sum topology.Offset) {
	for _, d := range s.cfg.Recoveries() {
		if d.Next[0].Contains(t.PartitionToken(p)) {
			sum += deferredBy(&d, t)
		}
	}
	return sum
}

// deferredBy returns the margin that a recovery has deferred for t.
func deferredBy(d *topology.Decision, t *topology.Topic) topology.Offset {
	if slices.Contains(d.Importing, t.ID) {
		return d.DeferredMargin
	}
	// Below level 9, a recovery stored nothing, and deferred the default for all mirrors that existed.
	storedNothing := d.DeferredMargin == 0
	if storedNothing && d.Next[0].Timestamp >= t.Created.UnixMilli() {
		return importing.Margin
	}
	return 0
}
