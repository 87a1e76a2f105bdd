package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transactions/committed"
)

// This file serves groups whose offsets are stored elsewhere, such as Kafka groups.

// PlanSeek is a dry run of Seek for a group with the given committed offsets.
func (ad *Admin) PlanSeek(ctx context.Context, group string, r topology.SeekRequest, from map[topology.Partition]topology.Offset) ([]topology.PositionChange, error) {
	t, partitions, err := ad.checkSeek(ctx, group, &r)
	if err != nil {
		return nil, err
	}
	r.DryRun = true
	return ad.seekAtLeaders(ctx, t, seekCall{Group: group, Partitions: partitions, Request: r, From: from})
}

// Bounds fetches the bounds of the topics' logs from their leaders.
func (ad *Admin) Bounds(ctx context.Context, topics []topology.Topic) func(topology.LogID) committed.Bounds {
	return ad.logBounds(ctx, topics).info
}

// ReadLog reads an internal log, taking the ranges that are missing locally from other replicas.
func (s *Service) ReadLog(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	return s.reader.ReadLog(ctx, log, layout, from, maxBytes, buf)
}
