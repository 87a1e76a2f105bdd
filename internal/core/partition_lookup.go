package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// PartitionFinder resolves a partition that a client names. The topic catalog implements it.
type PartitionFinder interface {
	// FindPartition returns t, or a later state of it, that has partition p. This broker may have
	// missed added partitions, so only the leader of the topic's name can rule one out (T2). The
	// error is then topology.ErrInvalid, and the topic is the leader's.
	//
	// Other errors: topology.ErrUnknownTopic if t is deleted, and topology.ErrUnavailable.
	FindPartition(ctx context.Context, t topology.Topic, p topology.Partition) (topology.Topic, error)
}

// CheckPartition returns topology.ErrInvalid unless t has partition p. It is final only if t is
// known to be current; see PartitionFinder.
func CheckPartition(t *topology.Topic, p topology.Partition) error {
	if p < 0 || int(p) >= t.Partitions {
		return Invalid("partition %d: topic %q has partitions 0 to %d", p, t.Name, t.Partitions-1)
	}
	return nil
}

// PartitionLookup resolves the partitions of one Kafka request, which continues after a partition
// has failed. It remembers failures, so that thousands of wrong partitions cost one call per topic.
// The zero value is ready for use.
type PartitionLookup struct {
	failed map[uuid.UUID]failedLookup
}

type failedLookup struct {
	topic topology.Topic
	err   error
}

// Resolve updates t until it has partition p. Like Kafka, it reports a partition that does not exist
// as topology.ErrUnknownTopic. So it does for a t without an ID. The only other error is
// topology.ErrUnavailable.
func (l *PartitionLookup) Resolve(ctx context.Context, finder PartitionFinder, t *topology.Topic, p topology.Partition) error {
	if p >= 0 && int(p) < t.Partitions {
		return nil
	}
	if p < 0 || t.ID == uuid.Nil {
		return topology.ErrUnknownTopic
	}
	failure, failedBefore := l.failed[t.ID]
	if !failedBefore {
		current, err := finder.FindPartition(ctx, *t, p)
		if err == nil {
			*t = current
			return nil
		}
		if l.failed == nil {
			l.failed = map[uuid.UUID]failedLookup{}
		}
		failure = failedLookup{current, err}
		l.failed[t.ID] = failure
	}
	if !errors.Is(failure.err, topology.ErrInvalid) {
		return failure.err
	}
	*t = failure.topic
	if int(p) >= t.Partitions {
		return fmt.Errorf("%w: %s has no partition %d", topology.ErrUnknownTopic, t.Name, p)
	}
	return nil
}
