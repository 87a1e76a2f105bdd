package node

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	producerStateTimeout = 10 * time.Second // of one remote read or snapshot write
	keptSnapshots        = 32               // moving a log's start costs an fsync, so it is done rarely
)

// producerLogs implements dedup.LogReader. Each snapshot is one record of the partition's
// producer log.
type producerLogs struct{ ledLogs }

func (l producerLogs) ReadRemote(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	layout := l.n.catalogue.Layout(log.Topic)
	if layout == 0 {
		return data.ReadResult{}, buf, topology.ErrUnknownTopic
	}
	ctx, cancel := context.WithTimeout(ctx, producerStateTimeout)
	defer cancel()
	return cluster{l.n}.ReadRemote(ctx, log, layout, from, to, maxBytes, buf)
}

func (l producerLogs) SaveSnapshot(ctx context.Context, of topology.LogID, snapshot []byte) error {
	t, ok := l.n.catalogue.ByID(of.Topic)
	if !ok || l.n.featureLevel() < topology.Level3 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, producerStateTimeout)
	defer cancel()
	at, err := l.n.coalescer.Append(ctx, of.Producers(), t.PartitionToken(of.Partition), []recordbatch.Record{{Value: snapshot}})
	if err != nil || at-l.Info(of.Producers()).Start < keptSnapshots {
		return err
	}
	return l.SetStart(of.Producers(), at)
}

func (l producerLogs) LatestSnapshot(ctx context.Context, of topology.LogID) ([]byte, error) {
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
