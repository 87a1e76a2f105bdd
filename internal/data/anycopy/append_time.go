package anycopy

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/span"
)

const (
	// linearBytes is how much of a gap is searched in order. It covers one entry of a time index.
	linearBytes     = 1 << 20
	linearReadBytes = 256 << 10
)

// SearchableCopies adds the methods of data.Store that a search by time needs.
type SearchableCopies interface {
	Copies
	Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange
	OffsetForTimeIn(log topology.LogID, within data.OffsetRange, t time.Time) (topology.Offset, error)
}

// OffsetForTime returns the first offset of a committed range whose batch was appended at t or later,
// or the end of the range. Its errors are those of Read. With ErrGap, the offset is a lower bound.
func OffsetForTime(ctx context.Context, c SearchableCopies, log topology.LogID, within data.OffsetRange, t time.Time) (topology.Offset, error) {
	// Repair may fill a gap that the local search has skipped, and the search may discover damage.
	// The gaps are therefore listed both before and after it.
	before := c.Gaps(log, within.To)
	local, err := c.OffsetForTimeIn(log, within, t)
	if data.IsDiskError(err) {
		if found, remoteErr := searchGap(ctx, c, log, within, t); remoteErr == nil {
			return found, nil
		}
	}
	if err != nil {
		return 0, err
	}
	after := c.Gaps(log, within.To)

	// Only a gap that reaches the local match is searched. Any other is followed by an older batch, so
	// old history that is unreachable does not fail the lookup of a recent time.
	for _, gap := range span.Merge(slices.Concat(before, after)) {
		if gap.From < local && local <= gap.To {
			return searchGap(ctx, c, log, data.OffsetRange{From: max(gap.From, within.From), To: local}, t)
		}
	}
	return local, nil
}

// searchGap is OffsetForTime for offsets that only other brokers have. It reads the beginning of the
// gap in order, and bisects the rest. If a clock went back within that rest, the result is one of the
// offsets at which the append time passes t.
func searchGap(ctx context.Context, c Copies, log topology.LogID, gap data.OffsetRange, t time.Time) (topology.Offset, error) {
	found := gap.To
	unread := gap
	bytesRead := 0
	var buf []byte
	for unread.From < unread.To {
		at := unread.From
		maxBytes := linearReadBytes
		if bytesRead >= linearBytes {
			at += (unread.To - unread.From) / 2
			maxBytes = 1
		}
		res := Result{Next: at}
		for res.Lost() && res.Next < unread.To {
			var err error
			res, buf, err = Read(ctx, c, log, res.Next, gap.To, maxBytes, buf)
			if err != nil {
				return unread.From, err
			}
		}
		if res.Lost() {
			unread.To = at
		}
		for _, b := range res.Batches {
			bytesRead += b.Header.Size()
			appended := time.UnixMilli(b.Header.AppendTime())
			if !appended.Before(t) {
				found = max(b.Header.BaseOffset, gap.From)
				unread.To = min(at, found)
				break
			}
			unread.From = b.Header.Next()
		}
	}
	return found, nil
}
