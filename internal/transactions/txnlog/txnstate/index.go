// Package txnstate is the transaction state of one log in one generation of its leader. It has no
// clock, I/O or locks, so that simulators can drive it.
//
// An Index is derived from the committed batches of the log, and tells readers which transactions
// are open or aborted. A Gate decides which batches and markers may be appended.
package txnstate

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Kind classifies a stored batch.
type Kind uint8

// The kinds of batches.
const (
	Plain Kind = iota // outside of transactions
	Data
	Commit
	Abort
)

// Batch is a stored batch with the offsets [Base, Next).
type Batch struct {
	Kind       Kind
	ProducerID int64
	Epoch      int16
	Base, Next topology.Offset
	Time       int64 // append time, ms
}

// Open is a transaction with committed batches and no committed marker. Its fields, in order, are
// its stored format.
type Open struct {
	ProducerID  int64
	Epoch       int16
	First, Next topology.Offset // of its first batch, and after its last
	Time        int64           // append time of its first batch, ms
	// Visible is the offset after the last plain or committed record below First. It is First if a
	// committed transaction has records on both sides of it.
	Visible topology.Offset
}

// Index folds a log into its open and aborted transactions. Batches take effect only once they are
// committed (X5), so no truncation can invalidate the result.
type Index struct {
	from, end topology.Offset // of the next checkpoint
	plain     topology.Offset // after the last plain record; may exceed end
	committed topology.Offset // after the last record of a committed transaction

	open    []Open                    // by First
	first   map[int64]topology.Offset // Open.First by producer ID
	aborted []core.AbortedTxn         // with markers in [from, end), by Last
	pending []pendingBatch            // appended at or above end
}

type pendingBatch struct {
	Batch
	plain topology.Offset // Index.plain when it was appended
}

// NewIndex continues from a stored checkpoint.
func NewIndex(c Checkpoint) *Index {
	x := &Index{from: c.End, end: c.End, committed: c.Visible, open: slices.Clone(c.Open), first: map[int64]topology.Offset{}}
	for _, t := range x.open {
		x.first[t.ProducerID] = t.First
	}
	return x
}

// Append adds the next batch of the log.
func (x *Index) Append(b Batch) {
	if b.Kind == Plain {
		x.plain = max(x.plain, b.Next)
	} else {
		x.pending = append(x.pending, pendingBatch{b, x.plain})
	}
}

// Advance reports that the log is on a quorum below end. Those batches must have been appended.
func (x *Index) Advance(end topology.Offset) {
	n := 0
	for ; n < len(x.pending) && x.pending[n].Next <= end; n++ {
		x.apply(x.pending[n])
	}
	x.pending, x.end = slices.Delete(x.pending, 0, n), max(x.end, end)
}

func (x *Index) apply(b pendingBatch) {
	i, isOpen := x.find(b.ProducerID)
	switch {
	case b.Kind == Data && isOpen:
		x.open[i].Next = b.Next
	case b.Kind == Data:
		x.first[b.ProducerID] = b.Base
		x.open = append(x.open, Open{b.ProducerID, b.Epoch, b.Base, b.Next, b.Time, max(b.plain, x.committed)})
	case isOpen:
		if t := x.open[i]; b.Kind == Commit {
			x.committed = max(x.committed, t.Next)
			for j := i + 1; j < len(x.open); j++ {
				x.open[j].Visible = max(x.open[j].Visible, min(t.Next, x.open[j].First))
			}
		} else {
			x.aborted = append(x.aborted, core.AbortedTxn{ProducerID: t.ProducerID, First: t.First, Last: b.Base})
		}
		delete(x.first, b.ProducerID)
		x.open = slices.Delete(x.open, i, i+1)
	}
}

func (x *Index) find(producerID int64) (int, bool) {
	first, ok := x.first[producerID]
	if !ok {
		return 0, false
	}
	return slices.BinarySearchFunc(x.open, first, func(t Open, o topology.Offset) int { return cmp.Compare(t.First, o) })
}

// Lose skips the offsets below end, which no broker has any more (P4). They may have held any
// marker, so the open transactions count as aborted.
func (x *Index) Lose(end topology.Offset) {
	for len(x.open) > 0 {
		x.apply(pendingBatch{Batch: Batch{Kind: Abort, ProducerID: x.open[0].ProducerID, Base: end - 1}})
	}
	x.Advance(end)
}

// HasEnded reports whether a marker has ended the transaction of a producer's batch at base.
func (x *Index) HasEnded(producerID int64, base topology.Offset) bool {
	first, isOpen := x.first[producerID]
	return base < x.end && (!isOpen || base < first)
}

// End returns the offset up to which the batches have taken effect.
func (x *Index) End() topology.Offset { return x.end }

// Open returns the open transactions, oldest first. The result is valid until the next change.
func (x *Index) Open() []Open { return x.open }

// Bounds advances to the high watermark, and returns the bounds of a log that begins at start.
func (x *Index) Bounds(start, highWatermark topology.Offset) core.TxnBounds {
	x.Advance(highWatermark)
	stable := min(max(stableOffset(x.open, x.end), start), highWatermark)
	visible := max(x.plain, x.committed)
	if len(x.open) > 0 {
		visible = x.open[0].Visible
	}
	return core.TxnBounds{HighWatermark: highWatermark, Stable: stable, Visible: min(max(visible, start), stable), Transactional: true}
}

func stableOffset(open []Open, end topology.Offset) topology.Offset {
	if len(open) > 0 {
		return open[0].First
	}
	return end
}

// Aborted returns the aborted transactions since the last stored checkpoint that overlap [from, to).
func (x *Index) Aborted(from, to topology.Offset) []core.AbortedTxn {
	return AppendOverlapping(nil, x.aborted, from, to)
}

// AppendOverlapping appends the transactions of list, which is sorted by Last, that overlap
// [from, to).
func AppendOverlapping(dst, list []core.AbortedTxn, from, to topology.Offset) []core.AbortedTxn {
	for _, t := range list[endingBelow(list, from):] {
		if t.First < to {
			dst = append(dst, t)
		}
	}
	return dst
}

// endingBelow counts the transactions whose markers lie below an offset.
func endingBelow(list []core.AbortedTxn, end topology.Offset) int {
	n, _ := slices.BinarySearchFunc(list, end, func(t core.AbortedTxn, o topology.Offset) int { return cmp.Compare(t.Last, o) })
	return n
}

// Checkpoint returns a copy of the committed state. Call Saved once it is on a quorum.
func (x *Index) Checkpoint() Checkpoint {
	return Checkpoint{From: x.from, End: x.end, Visible: min(max(x.plain, x.committed), x.end), Open: slices.Clone(x.open), Aborted: slices.Clone(x.aborted)}
}

// Saved forgets the aborted transactions of a stored checkpoint.
func (x *Index) Saved(c Checkpoint) {
	x.from = c.End
	x.aborted = append([]core.AbortedTxn(nil), x.aborted[endingBelow(x.aborted, c.End):]...)
}

// SavedEnd returns the offset from which on the Index itself lists the aborts.
func (x *Index) SavedEnd() topology.Offset { return x.from }
