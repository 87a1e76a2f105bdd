package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// commitOffsets commits the offsets of an explicit-mode consumer that named no poll id. Each
// partition's leader holds the open deliveries, so the commit is atomic per leader only.
func (s *Service) commitOffsets(ctx context.Context, ses *session, all core.PartialCommit) error {
	parts, err := s.splitByLeader(ses, all)
	if err != nil {
		return err
	}
	var errs []error
	for leader, part := range parts {
		if leader == s.cfg.Cluster.Self {
			_, err := s.commit(ctx, ses, core.Ack{Kind: core.AckLast}, part)
			errs = append(errs, err)
			continue
		}
		_, err := s.commitAt(ctx, leader, ses, "", part)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// splitByLeader groups the offsets of a commit by the broker that leads their partition.
func (s *Service) splitByLeader(ses *session, all core.PartialCommit) (map[topology.Ordinal]core.PartialCommit, error) {
	parts := map[topology.Ordinal]core.PartialCommit{}
	for i, p := range slices.Concat(all.Offsets, all.Records) {
		t, ok := s.cfg.Topics.Lookup(p.Topic)
		if !ok || p.Partition < 0 || int(p.Partition) >= t.Partitions {
			return nil, ses.notOpen(&p)
		}
		leader, err := s.cfg.Cluster.Leaders.Leader(t.PartitionToken(p.Partition))
		if err != nil {
			return nil, fmt.Errorf("commit %s/%d: %w", p.Topic, p.Partition, err)
		}
		part, ok := parts[leader]
		if !ok && all.Records != nil {
			part.Records = []core.PartitionOffset{} // empty and nil differ: see partial
		}
		if i < len(all.Offsets) {
			part.Offsets = append(part.Offsets, p)
		} else {
			part.Records = append(part.Records, p)
		}
		parts[leader] = part
	}
	return parts, nil
}
