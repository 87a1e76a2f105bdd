package queues

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Seek moves a queue, whose position in a partition is its lowest unsettled offset (Q8). A seek to a time
// only repeats finished jobs (Q15). A forward seek drops the records before its target, and keeps the state
// of the others. Any other seek delivers the records from its target on again. No seek runs a canceled job.
func (s *Service) Seek(ctx context.Context, queue string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	status, err := s.describe(ctx, queue)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(status.Topics, r.Topic) { // the caller may not be allowed to see the others
		return nil, fmt.Errorf("%w: queue %q does not read topic %q", topology.ErrInvalid, queue, r.Topic)
	}
	partitions := partitionsOf(&status, r.Topic)
	from := map[topology.Partition]topology.Offset{}
	for partition, p := range partitions {
		from[partition] = p.Start
	}
	changes, err := s.cfg.PlanSeek(ctx, queue, r, from)
	if err != nil {
		return changes, err
	}
	if _, err := units.ParseEnum(r.To, topology.SeekTime); err == nil { // in any spelling that a seek accepts
		return s.seekToTime(ctx, &status, &r, changes)
	}
	// The skipped jobs include those that were stored while the targets were resolved.
	recent := partitions
	isBeyondCounts := func(c topology.PositionChange) bool { return c.To > partitions[c.Partition].End }
	if slices.ContainsFunc(changes, isBeyondCounts) {
		if status, err = s.describe(ctx, queue); err != nil {
			return nil, err
		}
		recent = partitionsOf(&status, r.Topic)
	}

	request := changeRequest{QueueChange: core.QueueChange{Name: queue, Force: r.Force}}
	for i := range changes {
		c := &changes[i]
		p := partitions[c.Partition]
		request.Starts = append(request.Starts, core.PartitionOffset{Topic: c.Topic, Partition: c.Partition, Offset: c.To})
		c.MaxSkipped = maxSkipped(recent[c.Partition], c.To)
		c.MaxSkippedDelayed = min(c.MaxSkipped, recent[c.Partition].Delayed)
		if isForward(&r, p.Start, c.To) {
			request.Forward = append(request.Forward, c.Partition)
		} else {
			c.MaxRepeated = maxRepeated(p, c.To)
		}
	}
	if !r.DryRun {
		_, err = s.submitChange(ctx, request)
	}
	return changes, err
}

// partitionsOf returns the status of a queue in each partition of one of its topics.
func partitionsOf(status *topology.QueueStatus, topic string) map[topology.Partition]topology.QueuePartition {
	partitions := map[topology.Partition]topology.QueuePartition{}
	for _, p := range status.Partitions {
		if p.Topic == topic {
			partitions[p.Partition] = p
		}
	}
	return partitions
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

// maxSkipped returns an upper bound of the unsettled jobs that are dropped if p starts over at an offset.
func maxSkipped(p topology.QueuePartition, to topology.Offset) int64 {
	return max(0, min(p.Backlog+p.Delayed, int64(to-p.Start)))
}

// maxRepeated returns an upper bound of the finished jobs that run again if p starts over at an offset.
func maxRepeated(p topology.QueuePartition, to topology.Offset) int64 {
	remaining := p.Backlog + p.Delayed - maxSkipped(p, to)
	return max(0, int64(p.End-to)-remaining)
}
