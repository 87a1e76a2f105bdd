package dedup

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// LogReader reads logs; data.Store satisfies it.
type LogReader interface {
	// Info tells the bounds of a log.
	Info(log topology.LogID) data.LogInfo
	// OffsetForTime is the first chunk appended at t or later, or the end of the log.
	OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error)
	// Read reads whole chunks from an offset on, at least one. buf is grown and handed back.
	Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// ReadTo is Read up to a given offset, which may lie above the high watermark.
	ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// Stretches returns the first offset of each generation that wrote the log, in ascending order.
	Stretches(log topology.LogID) []data.Stretch
	// Begin returns the first offset of the generation that this broker leads, or false until it is
	// open for replication. A new leader may still lack records below that offset (P2).
	Begin(log topology.LogID) (topology.Offset, bool)
	// Lost returns the end of the range at the given offset that no broker holds any more (P4).
	Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool)
}

// beginOf is where what others have written to a log ends: all below must be here before it is said to be known. Error:
// topology.ErrUnavailable while the generation that this broker leads is not open for replication, so that nobody can tell.
func beginOf(logs LogReader, log topology.LogID) (topology.Offset, error) {
	begin, ok := logs.Begin(log)
	if !ok {
		return 0, fmt.Errorf("%w: the generation is not open yet", topology.ErrUnavailable)
	}
	return begin, nil
}

// passLost is the first offset from at on that may still come. Nobody waits for what is lost.
func passLost(logs LogReader, log topology.LogID, at topology.Offset) topology.Offset {
	for {
		to, lost := logs.Lost(log, at)
		if !lost || to <= at {
			return at
		}
		at = to
	}
}

// tailFrom is where the tail of a log begins of which from is the first chunk of some time or later, as far as this broker
// holds the log: with the record before it, which is older. Where that is missing, what is missing may belong to the tail.
func tailFrom(from, end topology.Offset) topology.Offset { return max(min(from, end)-1, 0) }
