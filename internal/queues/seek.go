package queues

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Seek moves a queue, whose position in a partition is its lowest unsettled offset (Q8). A forward seek
// drops the records before its target, and keeps the state of the others. Any other seek delivers all
// records from its target on again.
func (s *Service) Seek(ctx context.Context, queue string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	partitions, err := s.describeTopic(ctx, queue, r.Topic)
	if err != nil {
		return nil, err
	}
	from := map[topology.Partition]topology.Offset{}
	for partition, p := range partitions {
		from[partition] = p.Start
	}
	changes, err := s.cfg.PlanSeek(ctx, queue, r, from)
	if err != nil {
		return changes, err
	}
	// The counts must include the records that were stored while the targets were resolved.
	isBeyondCounts := func(c topology.PositionChange) bool { return c.To > partitions[c.Partition].End }
	if slices.ContainsFunc(changes, isBeyondCounts) {
		if partitions, err = s.describeTopic(ctx, queue, r.Topic); err != nil {
			return nil, err
		}
	}

	errTooOld := topology.RequireLevel(s.cfg.FeatureLevel(), topology.Level6, "keeping them")
	request := changeRequest{QueueChange: core.QueueChange{Name: queue, Force: r.Force}}
	for i := range changes {
		c := &changes[i]
		p := partitions[c.Partition]
		request.Starts = append(request.Starts, core.PartitionOffset{Topic: c.Topic, Partition: c.Partition, Offset: c.To})
		estimateReset(c, &p)
		switch {
		case !isForward(&r, from[c.Partition], c.To):
		case errTooOld == nil:
			request.Forward = append(request.Forward, c.Partition)
			c.MaxRepeated = 0
		case c.MaxRepeated > 0 && !r.Force && !r.DryRun:
			return nil, fmt.Errorf("the seek would discard later acknowledgements, which needs force: %w", errTooOld)
		}
	}
	if !r.DryRun {
		_, err = s.submitChange(ctx, request)
	}
	return changes, err
}

// describeTopic returns the status of a queue in each partition of one of its topics.
func (s *Service) describeTopic(ctx context.Context, queue, topic string) (map[topology.Partition]topology.QueuePartition, error) {
	status, err := s.describe(ctx, queue)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(status.Topics, topic) { // the caller may not be allowed to see the others
		return nil, fmt.Errorf("%w: queue %q does not read topic %q", topology.ErrInvalid, queue, topic)
	}
	partitions := map[topology.Partition]topology.QueuePartition{}
	for _, p := range status.Partitions {
		if p.Topic == topic {
			partitions[p.Partition] = p
		}
	}
	return partitions, nil
}

// isForward reports whether a seek skips records. One to the current position is a replay, unless its
// target says otherwise.
func isForward(r *topology.SeekRequest, from, to topology.Offset) bool {
	switch r.To {
	case topology.SeekEarliest:
		return false
	case topology.SeekLatest:
		return true
	case topology.SeekShift:
		return *r.Shift >= 0
	}
	return to > from
}

// estimateReset sets the bounds of the jobs that are affected if p starts over at c.To.
func estimateReset(c *topology.PositionChange, p *topology.QueuePartition) {
	unsettled := p.Backlog + p.Delayed
	c.MaxSkipped = max(0, min(unsettled, int64(c.To-p.Start)))
	c.MaxSkippedDelayed = min(c.MaxSkipped, p.Delayed)
	remaining := unsettled - c.MaxSkipped
	c.MaxRepeated = max(0, int64(p.End-c.To)-remaining)
}
