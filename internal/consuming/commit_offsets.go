package consuming

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// commitOffsets commits the offsets of an explicit-mode consumer that named no poll id. Each
// partition's leader holds the open deliveries, so the commit is atomic per leader only.
func (s *Service) commitOffsets(ctx context.Context, ses *session, all partial) error {
	parts, err := s.splitByLeader(ses, all)
	if err != nil {
		return err
	}
	var errs []error
	for leader, part := range parts {
		if leader == s.cfg.Cluster.Self {
			_, err := s.commit(ctx, ses, ack{kind: ackLast}, part)
			errs = append(errs, err)
			continue
		}
		body, err := json.Marshal(part)
		if err == nil {
			_, err = s.commitAt(ctx, leader, ses, "", body)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// splitByLeader groups the offsets of a commit by the broker that leads their partition.
func (s *Service) splitByLeader(ses *session, all partial) (map[topology.Ordinal]partial, error) {
	parts := map[topology.Ordinal]partial{}
	for i, p := range slices.Concat(all.Positions, all.Records) {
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
			part.Records = []partialPosition{} // empty and nil differ: see partial
		}
		if i < len(all.Positions) {
			part.Positions = append(part.Positions, p)
		} else {
			part.Records = append(part.Records, p)
		}
		parts[leader] = part
	}
	return parts, nil
}
