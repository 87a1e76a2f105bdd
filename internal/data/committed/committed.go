// Package committed applies the outcomes of Kafka transactions to record batches, for readers that
// must see committed records only (docs/internals/design.md, X10).
//
// Only a log's leader knows the outcomes, and only a transactional batch needs one. A reader
// therefore tests one bit of each batch, and asks the leader at the first batch that has it.
//
// Kafka sends aborted batches to its consumers, with a list that tells them which to discard. Skein
// removes them instead, so that all protocols share one filter and no client needs the list.
package committed

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Source supplies outcomes. txnlog.Service implements it on any broker.
type Source interface {
	Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error)
}

// Outcome is what a batch means to a reader.
type Outcome uint8

// Outcomes of a batch.
const (
	Committed Outcome = iota // includes every batch outside a transaction
	Aborted
	Marker
	Undecided // at or above the stable offset
)

// A Cursor finds the outcomes of a log's batches, which must be below the high watermark. Batches in
// ascending order share the calls to the Source.
type Cursor struct {
	source Source
	log    topology.LogID
	end    topology.Offset

	from, to topology.Offset             // the range that aborted covers
	aborted  map[int64][]core.AbortedTxn // by producer, ascending
}

// NewCursor returns a Cursor for the batches of log that begin below end.
func NewCursor(source Source, log topology.LogID, end topology.Offset) *Cursor {
	return &Cursor{source: source, log: log, end: end}
}

// Outcome returns the outcome of a batch. An error means that it is unknown for now.
func (c *Cursor) Outcome(ctx context.Context, h recordbatch.Header) (Outcome, error) {
	switch {
	case !h.Transactional():
		return Committed, nil
	case h.Control():
		return Marker, nil
	}
	at := h.Next() - 1 // the first offset may be below the log start, where outcomes are forgotten
	if at < c.from || at >= c.to {
		o, err := c.source.Outcomes(ctx, c.log, at, max(c.end, at+1))
		if err != nil || at >= o.End {
			return Undecided, err
		}
		c.from, c.to, c.aborted = at, o.End, map[int64][]core.AbortedTxn{}
		for _, t := range o.Aborted {
			c.aborted[t.ProducerID] = append(c.aborted[t.ProducerID], t)
		}
	}
	list := c.aborted[h.ProducerID]
	i, _ := slices.BinarySearchFunc(list, at, func(t core.AbortedTxn, at topology.Offset) int { return int(t.Last - at) })
	if i < len(list) && list[i].First <= at {
		return Aborted, nil
	}
	return Committed, nil
}

// NeedsFilter reports whether Filter may change r.
func NeedsFilter(r *data.ReadResult) bool {
	for i := range r.Batches {
		if r.Batches[i].Header.Transactional() {
			return true
		}
	}
	return false
}

// Filtered describes what Filter did.
type Filtered struct {
	Removed int  // bytes of aborted batches and markers
	Blocked bool // the result ends at an undecided batch
}

// Filter removes the aborted batches from r, and the markers unless keepMarkers is set. It ends r
// before the first undecided batch. r.Next covers the removed offsets, which a reader must skip as it
// does those of compacted records.
//
// The remaining batches are unchanged, so committed ones still have the transactional attribute.
// Filter does not write to the slices of r, which may be shared.
func Filter(ctx context.Context, source Source, log topology.LogID, r *data.ReadResult, keepMarkers bool) (f Filtered, _ error) {
	cursor := NewCursor(source, log, r.Next)
	kept := make([]data.Batch, 0, len(r.Batches))
	for _, b := range r.Batches {
		outcome, err := cursor.Outcome(ctx, b.Header)
		if err != nil {
			*r = data.ReadResult{}
			return Filtered{}, err
		}
		if outcome == Undecided {
			f.Blocked, r.Next = true, b.Header.BaseOffset
			break
		}
		if outcome == Committed || outcome == Marker && keepMarkers {
			kept = append(kept, b)
		} else {
			f.Removed += len(b.Bytes)
		}
	}
	if r.Batches = kept; f.Removed > 0 {
		r.Bytes = nil
	}
	return f, nil
}

// Bounds are the offsets of a log, with Start <= Visible <= Stable <= HighWatermark.
type Bounds struct {
	Start topology.Offset
	core.TxnBounds
}

// Plain returns the bounds of a log without transactions.
func Plain(info data.LogInfo) Bounds {
	end := info.HighWatermark
	return Bounds{info.Start, core.TxnBounds{HighWatermark: end, Stable: end, Visible: end}}
}

// Lag returns the number of offsets that a reader at the given offset has yet to read. Markers and
// aborted records at the end of the log do not count, because no reader commits them reliably, nor
// does anything that an open transaction holds back, nor do the log's margins.
func (b Bounds) Lag(at topology.Offset, margins topology.Margins) int64 {
	return margins.Count(max(at, b.Start), b.Visible)
}

// EndFor returns the end of the log to show beside a committed offset: their difference is the lag,
// apart from margins.
func (b Bounds) EndFor(at topology.Offset) topology.Offset {
	return max(b.Visible, min(at, b.HighWatermark))
}
