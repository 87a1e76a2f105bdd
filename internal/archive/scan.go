package archive

import (
	"context"
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// IsLoss reports whether a read failed because the store has lost the data, so that a retry is useless.
func IsLoss(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrShort)
}

// Scan visits the batches of the offsets [from, to) of a log in order: those of a base below its end,
// unless base is 0, and then ordinary ones. Where objects overlap, one makes up for damage in another.
// Scan calls lost for the offsets that it finds intact in none, and goes on.
func Scan(ctx context.Context, store objectstore.Store, log topology.LogID, base, from, to topology.Offset,
	visit func(recordbatch.Header, []byte) error, lost func(from, to topology.Offset, cause error)) error {
	listing, err := List(ctx, store, log)
	if err != nil {
		return err
	}
	type source struct {
		Object
		intact topology.Offset // the offsets below it have been read, or have failed with err
		err    error
	}
	for _, part := range []struct{ base, to topology.Offset }{{base, min(base, to)}, {0, to}} {
		var sources []*source // the objects that hold from
		for later := listing.of(part.base); from < part.to; {
			for ; len(later) > 0 && later[0].First <= from; later = later[1:] {
				sources = append(sources, &source{Object: later[0]})
			}
			sources = slices.DeleteFunc(sources, func(s *source) bool { return s.Next <= from })
			var best *source
			next, cause := part.to, ErrMissing
			if len(later) > 0 {
				next = min(next, later[0].First)
			}
			for _, s := range sources {
				if s.intact > from {
					next, cause = min(next, s.intact), s.err
				} else if best == nil || s.Next > best.Next {
					best = s
				}
			}
			if best == nil {
				lost(from, next, cause)
				from = next
				continue
			}
			var stopped error
			best.intact, best.err = readBlocks(ctx, store, log, best.Object, from, func(h recordbatch.Header, batch []byte) error {
				if h.Next() > from && h.BaseOffset < part.to {
					from, stopped = h.Next(), visit(h, batch)
				}
				return stopped
			})
			if stopped != nil || best.err != nil && !IsLoss(best.err) {
				return best.err
			}
		}
	}
	return nil
}
