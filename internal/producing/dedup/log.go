package dedup

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
)

// LogReader reads logs, including the parts that this broker lacks (P19). It also keeps the snapshots
// that shorten those reads.
type LogReader interface {
	anycopy.Copies
	// Info returns the bounds of the local copy of a log.
	Info(log topology.LogID) data.LogInfo
	// OffsetForTime returns the offset of the first batch appended at or after t, on any broker, or
	// the high watermark.
	OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error)
	// SkipUnkeyed returns the first offset in [from, to) that may have an idempotency key, or to.
	SkipUnkeyed(ctx context.Context, log topology.LogID, from, to topology.Offset) topology.Offset
	// Size estimates the bytes of a log, including those that this broker lacks.
	Size(ctx context.Context, log topology.LogID) (int64, error)
	// Spans returns the first offset of each generation that wrote the log, in ascending order.
	Spans(log topology.LogID) []data.Span
	// Begin returns the first offset of the generation that this broker leads, or false until it is
	// open for replication. A new leader may still lack records below that offset (P2).
	Begin(log topology.LogID) (topology.Offset, bool)

	// SaveSnapshot stores the producers and keys of a log where its later leaders find them.
	SaveSnapshot(ctx context.Context, log topology.LogID, producers, keys []byte) error
	// LatestSnapshot returns the last saved snapshot, or nil.
	LatestSnapshot(ctx context.Context, log topology.LogID) (producers, keys []byte, _ error)
}

// tailStart estimates where the last bytes of a log begin, which has the offsets [start, end).
func tailStart(ctx context.Context, logs LogReader, log topology.LogID, start, end topology.Offset, bytes int64) (topology.Offset, error) {
	size, err := logs.Size(ctx, log)
	if err != nil {
		return 0, err
	}
	share := float64(bytes) / float64(max(size, bytes))
	return end - topology.Offset(share*float64(end-start)), nil
}

// beginOf returns the end of the previous leaders' writes, which a scan must reach. It fails with
// topology.ErrUnavailable until the generation is open for replication.
func beginOf(logs LogReader, log topology.LogID) (topology.Offset, error) {
	begin, ok := logs.Begin(log)
	if !ok {
		return 0, fmt.Errorf("%w: the generation is not open yet", topology.ErrUnavailable)
	}
	return begin, nil
}
