package anycopy

import (
	"context"
	"iter"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// ExpiringCopies tells what each copy of a log shows about retention.
type ExpiringCopies interface {
	// Gaps and Expiry describe the local copy, as the methods of data.Store do.
	Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange
	Expiry(q data.ExpiryQuery) (data.Expiry, error)
	// RemoteExpiries asks the other brokers that may hold the log in turn, and yields their responses.
	RemoteExpiries(ctx context.Context, q data.ExpiryQuery) iter.Seq[data.Expiry]
	// Lost is that of Copies.
	Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool)
}

// Expiry applies the retention limits of p to all committed offsets of a log, whichever brokers hold
// them (P21).
//
//  1. Divide the log into the parts that the local copy has, and its gaps.
//  2. From the last part to the first, let a broker that has the part judge it. It is told the size of
//     the later parts, and reports that of its own.
//  3. Each result is safe by itself, so the highest start wins.
//
// A gap that no reachable broker has adds no bytes and has no age. The start is then a lower bound,
// and exact is false.
//
// The time index also describes gaps, but its sizes are upper bounds, and it omits small logs.
func Expiry(ctx context.Context, c ExpiringCopies, log topology.LogID, committed data.OffsetRange, p data.Policy) (start topology.Offset, exact bool, _ error) {
	q := data.ExpiryQuery{Log: log, RetentionMS: p.RetentionAge.Milliseconds(), RetentionBytes: p.RetentionBytes}
	start = committed.From
	exact = true
	for _, part := range slices.Backward(divide(committed, c.Gaps(log, committed.To))) {
		if start >= part.To {
			break
		}
		q.Part = part.OffsetSpan
		result, err := judge(ctx, c, q, part.isGap)
		if err != nil {
			return committed.From, false, err
		}
		start = max(start, result.Start)
		exact = exact && result.Complete
		q.LaterBytes += result.Bytes
	}
	return start, exact, nil
}

// judge returns the best available result for one part of a log.
func judge(ctx context.Context, c ExpiringCopies, q data.ExpiryQuery, isGap bool) (data.Expiry, error) {
	if !isGap {
		return c.Expiry(q)
	}
	lostTo, lost := c.Lost(q.Log, q.Part.From)
	if lost && lostTo >= q.Part.To {
		return data.Expiry{Complete: true}, nil
	}
	var best data.Expiry
	for result := range c.RemoteExpiries(ctx, q) {
		best.Start = max(best.Start, result.Start)
		best.Bytes = max(best.Bytes, result.Bytes)
		best.Complete = result.Complete
		if best.Complete {
			break
		}
	}
	return best, nil
}

// part is a range that the local copy has or lacks entirely.
type part struct {
	topology.OffsetSpan
	isGap bool
}

// divide cuts a range at the edges of ascending gaps.
func divide(r data.OffsetRange, gaps []data.OffsetRange) (parts []part) {
	at := r.From
	extendTo := func(to topology.Offset, isGap bool) {
		to = min(to, r.To)
		if to > at {
			parts = append(parts, part{topology.OffsetSpan{From: at, To: to}, isGap})
			at = to
		}
	}
	for _, gap := range gaps {
		extendTo(gap.From, false)
		extendTo(gap.To, true)
	}
	extendTo(r.To, false)
	return parts
}
