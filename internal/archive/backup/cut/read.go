package cut

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A Visitor receives a verified batch, whose bytes are valid only during the call.
type Visitor = func(h recordbatch.Header, batch []byte) error

// A Hole is a run of offsets [From, To) whose records, if it had any, are missing from the store or
// damaged.
type Hole struct {
	From, To topology.Offset
	Cause    error // for the first offset
}

func (h Hole) Error() string { return fmt.Sprintf("offsets %d to %d: %v", h.From, h.To-1, h.Cause) }
func (h Hole) Unwrap() error { return h.Cause }

// Read is Salvage that fails at the first Hole, which is its error.
func Read(ctx context.Context, store objectstore.Store, l Log, from topology.Offset, visit Visitor) error {
	return Salvage(ctx, store, l, from, visit, func(h Hole) error { return h })
}

// Salvage visits the batches that hold a log's records in a cut, from an offset on and in order. The
// first may begin below that offset or the log's start. Offsets without records are skipped, and no
// batch is transactional. It passes each hole to lost, between the batches around it. A failure of the
// store is an error, never a hole.
//
// l must come from Cut.Log or from a loaded cut.
func Salvage(ctx context.Context, store objectstore.Store, l Log, from topology.Offset, visit Visitor, lost func(Hole) error) error {
	at := max(from, l.Start)
	excluded := map[int64][]Transaction{}
	for _, t := range l.Excluded {
		excluded[t.ProducerID] = append(excluded[t.ProducerID], t)
	}
	var hole Hole     // grows until the next intact batch
	var stopped error // of visit or lost
	extend := func(from, to topology.Offset, cause error) {
		if hole.Cause == nil {
			hole = Hole{From: from, Cause: cause}
		}
		hole.To, at = to, to
	}
	report := func() error {
		if hole.Cause != nil {
			stopped, hole = lost(hole), Hole{}
		}
		return stopped
	}
	next := func(h recordbatch.Header, batch []byte) error {
		if h.Next() <= at || h.BaseOffset >= l.End { // an extent may reach beyond both
			return nil
		}
		at = h.Next()
		if report() == nil && h.Records > 0 && !slices.ContainsFunc(excluded[h.ProducerID], func(t Transaction) bool { return t.includes(h) }) {
			stopped = visit(h, batch)
		}
		return stopped
	}
	if at < l.Archived {
		if err := archive.Scan(ctx, store, l.LogID, l.Base, at, l.Archived, next, extend); err != nil {
			return err
		}
	}
	for _, e := range l.Extents {
		if end := min(e.Next, l.End); end > at {
			if err := e.read(ctx, store, l, next); stopped == nil && (errors.Is(err, ErrDamaged) || archive.IsLoss(err)) {
				extend(at, end, err)
			} else if err != nil {
				return err
			}
		}
	}
	return report()
}

// CountFrom returns how many records of a batch that Read has visited are at or above an offset.
func CountFrom(h recordbatch.Header, batch []byte, from topology.Offset) (n int64, _ error) {
	if h.BaseOffset >= from {
		return int64(h.Records), nil
	}
	records, err := new(recordbatch.Decoder).Decode(batch) // compaction may have removed any of them
	for _, r := range records {
		if r.Offset >= from {
			n++
		}
	}
	return n, err
}

// ErrExpired means that a cut was deleted while it was being read.
var ErrExpired = errors.New("the cut has expired (backup-retention) or was deleted meanwhile")

// CheckExists tells the holes of an expired cut from damage. A cut is deleted before its objects (A14).
func CheckExists(ctx context.Context, store objectstore.Store, info Info) error {
	_, err := store.Get(ctx, info.Key, 0, 1)
	if errors.Is(err, objectstore.ErrNotFound) {
		return ErrExpired
	}
	return err
}
