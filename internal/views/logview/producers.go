package logview

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/anycopy"
)

// keptSnapshots spaces out the moves of a producer log's start, each of which costs an fsync.
const keptSnapshots = 32

// Producers implements dedup.LogReader. Each snapshot is one record of the partition's producer log.
type Producers struct {
	Led
	Append func(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// SaveSnapshot does nothing below feature level 3.
func (l Producers) SaveSnapshot(ctx context.Context, of topology.LogID, snapshot []byte) error {
	t, ok := l.src.Topics.ByID(of.Topic)
	if !ok || l.src.FeatureLevel() < topology.Level3 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, remoteTimeout)
	defer cancel()
	at, err := l.Append(ctx, of.Producers(), t.PartitionToken(of.Partition), []recordbatch.Record{{Value: snapshot}})
	if err != nil || at-l.Info(of.Producers()).Start < keptSnapshots {
		return err
	}
	return l.SetStart(of.Producers(), at)
}

// LatestSnapshot returns the last snapshot that is not lost, or nil.
func (l Producers) LatestSnapshot(ctx context.Context, of topology.LogID) ([]byte, error) {
	log := of.Producers()
	begin, open := l.Begin(log)
	if !open {
		return nil, topology.ErrNotLeader
	}
	info := l.Info(log)
	for end := max(begin, info.HighWatermark); end > info.Start; end-- {
		res, _, err := anycopy.Read(ctx, l, log, end-1, end, 1, nil)
		if err != nil {
			return nil, fmt.Errorf("read the producer snapshot: %w", err)
		}
		if res.Lost() {
			continue // an older snapshot only means a longer scan
		}
		records, err := new(recordbatch.Decoder).Decode(res.Batches[0].Bytes)
		if err != nil {
			return nil, err
		}
		return records[len(records)-1].Value, nil
	}
	return nil, nil
}

// Size extrapolates each gap from its first batches.
func (l Producers) Size(ctx context.Context, log topology.LogID) (int64, error) {
	info := l.src.Consumed().Info(log)
	size := info.Bytes
	for _, gap := range l.Gaps(log, info.HighWatermark) {
		bytes, err := l.sampleSize(ctx, log, gap)
		if err != nil {
			return 0, err
		}
		size += bytes
	}
	return size, nil
}
