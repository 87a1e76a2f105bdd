package logview

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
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
		res, _, err := l.Read(log, end-1, 1, nil)
		if len(res.Batches) == 0 && len(res.Damaged) == 0 {
			res, _, err = l.ReadRemote(ctx, log, end-1, end, 1, nil)
		}
		switch {
		case err != nil:
			return nil, err
		case len(res.Damaged) > 0:
			continue // an older snapshot only means a longer scan
		case len(res.Batches) == 0:
			return nil, fmt.Errorf("%w: no live broker has the producer snapshot", topology.ErrUnavailable)
		}
		records, err := new(recordbatch.Decoder).Decode(res.Batches[0].Bytes)
		if err != nil {
			return nil, err
		}
		return records[len(records)-1].Value, nil
	}
	return nil, nil
}
