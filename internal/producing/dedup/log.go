package dedup

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// LogReader reads the local logs and reports which of their records are missing after a failover.
// It also keeps the snapshots that shorten those reads.
type LogReader interface {
	// Info returns the bounds of a log.
	Info(log topology.LogID) data.LogInfo
	// OffsetForTime returns the offset of the first batch appended at or after t, or the end of the
	// log.
	OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error)
	// Read returns at least one complete batch from an offset on. It grows and returns buf.
	Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// ReadTo is Read up to a given offset, which may lie above the high watermark.
	ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// Spans returns the first offset of each generation that wrote the log, in ascending order.
	Spans(log topology.LogID) []data.Span
	// Begin returns the first offset of the generation that this broker leads, or false until it is
	// open for replication. A new leader may still lack records below that offset (P2).
	Begin(log topology.LogID) (topology.Offset, bool)
	// Lost returns the end of the range at the given offset that no broker holds any more (P4).
	Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool)

	// ReadRemote reads committed, contiguous batches from another broker, if one has them.
	ReadRemote(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// SaveSnapshot stores the producer state of a log where its later leaders find it.
	SaveSnapshot(ctx context.Context, log topology.LogID, snapshot []byte) error
	// LatestSnapshot returns the last saved snapshot, or nil.
	LatestSnapshot(ctx context.Context, log topology.LogID) ([]byte, error)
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

// skipLost returns the first offset at or after at that is not permanently lost.
func skipLost(logs LogReader, log topology.LogID, at topology.Offset) topology.Offset {
	for {
		to, lost := logs.Lost(log, at)
		if !lost || to <= at {
			return at
		}
		at = to
	}
}

// tailFrom returns where to start scanning, given the first local offset of a time window. It
// includes the preceding record: if that one is missing, the gap may belong to the window.
func tailFrom(from, end topology.Offset) topology.Offset { return max(min(from, end)-1, 0) }
