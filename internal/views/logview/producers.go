package logview

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/data/timeindex"
)

// The start of a producer log moves after this many snapshots or bytes. Each move costs an fsync, but a
// new replica must copy all that is kept.
const (
	keptSnapshots     = 32
	keptSnapshotBytes = 2 << 20
)

// Producers implements dedup.LogReader. Each snapshot is one record of the partition's producer log.
type Producers struct {
	Led
	Append func(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// SaveSnapshot appends a snapshot to the partition's producer log, and drops the earlier ones once
// they are many or large.
func (l Producers) SaveSnapshot(ctx context.Context, of topology.LogID, producers, keys []byte) error {
	t, ok := l.src.Topics.ByID(of.Topic)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, remoteTimeout)
	defer cancel()
	at, err := l.Append(ctx, of.Producers(), t.PartitionToken(of.Partition), []recordbatch.Record{{Key: keys, Value: producers}})
	if err != nil {
		return err
	}
	kept := int(at - l.Info(of.Producers()).Start)
	if kept < keptSnapshots && kept*(len(producers)+len(keys)) < keptSnapshotBytes {
		return nil
	}
	return l.SetStart(of.Producers(), at)
}

// LatestSnapshot returns the last snapshot that is neither lost nor damaged, or nil.
func (l Producers) LatestSnapshot(ctx context.Context, of topology.LogID) (producers, keys []byte, _ error) {
	log := of.Producers()
	begin, open := l.Begin(log)
	if !open {
		return nil, nil, topology.ErrNotLeader
	}
	info := l.Info(log)
	for end := max(begin, info.HighWatermark); end > info.Start; end-- {
		res, _, err := anycopy.Read(ctx, l, log, end-1, end, 1, nil)
		_, damaged := l.damagedAt(log, end-1)
		if err != nil && !damaged {
			return nil, nil, fmt.Errorf("read the producer snapshot: %w", err)
		}
		if len(res.Batches) == 0 {
			continue // an older snapshot only means a longer scan
		}
		records, err := new(recordbatch.Decoder).Decode(res.Batches[0].Bytes)
		if err != nil {
			return nil, nil, err
		}
		last := records[len(records)-1]
		return last.Value, last.Key, nil
	}
	return nil, nil, nil
}

// Lost includes damage that no other broker can repair.
func (l Producers) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return skipsDamage{l.Led}.Lost(log, at)
}

// Size leaves out the gaps that no live broker can measure. A scan that needs them fails anyway.
func (l Producers) Size(ctx context.Context, log topology.LogID) (int64, error) {
	bytes, _, err := l.MeasureBacklog(ctx, log, 0)
	if err != nil {
		bytes, _, err = l.Backlog(log, 0)
	}
	return bytes, err
}

// SkipUnkeyed returns the first offset in [from, to) that may have an idempotency key, or to.
func (l Led) SkipUnkeyed(ctx context.Context, log topology.LogID, from, to topology.Offset) topology.Offset {
	keyed, _ := l.src.Times.seek(ctx, log, data.OffsetRange{From: from, To: to}, func(e timeindex.Entry) bool { return e.Keyed })
	return keyed.From
}
