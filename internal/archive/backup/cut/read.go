package cut

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A Visitor receives a verified batch, whose bytes are valid only during the call.
type Visitor = func(h recordbatch.Header, batch []byte) error

// Read visits the batches that hold a log's records in a cut, from an offset on and in order. The
// first may begin below that offset or the log's start. Offsets without records are skipped, and no
// batch is transactional. Data that is missing or damaged is an error.
//
// l must come from Cut.Log or from a loaded cut.
func Read(ctx context.Context, store objectstore.Store, l Log, from topology.Offset, visit Visitor) error {
	at := max(from, l.Start)
	excluded := map[int64][]Transaction{}
	for _, t := range l.Excluded {
		excluded[t.ProducerID] = append(excluded[t.ProducerID], t)
	}
	// below visits the batches from at up to end. Objects and extents may reach beyond both.
	below := func(end topology.Offset) Visitor {
		return func(h recordbatch.Header, batch []byte) error {
			if h.Next() <= at || h.BaseOffset >= end {
				return nil
			}
			at = h.Next()
			if h.Records == 0 || slices.ContainsFunc(excluded[h.ProducerID], func(t Transaction) bool { return t.includes(h) }) {
				return nil
			}
			return visit(h, batch)
		}
	}
	if at < l.Archived {
		listing, err := archive.List(ctx, store, l.LogID)
		if err != nil {
			return err
		}
		objects, err := listing.Cover(l.Base, at, l.Archived)
		if err != nil {
			return err
		}
		for _, o := range objects {
			if err := archive.ReadObject(ctx, store, l.LogID, o, below(l.Archived)); err != nil {
				return err
			}
		}
		at = l.Archived
	}
	for _, e := range l.Extents {
		if e.Next > at {
			if err := e.read(ctx, store, l, below(l.End)); err != nil {
				return err
			}
		}
	}
	return nil
}
