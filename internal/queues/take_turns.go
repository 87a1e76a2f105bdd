package queues

import (
	"context"
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// readInTurn is read for offsets in the order of their turns, of which it grants the first ones. A response
// holds records in offset order, but filling it in that order would always favor the oldest jobs.
func (tk *take) readInTurn(ctx context.Context, c *cursor, turns []topology.Offset, g *ledger.Grant) ([][]byte, int, error) {
	for {
		ascending := turns
		if !slices.IsSorted(turns) {
			ascending = slices.Sorted(slices.Values(turns))
		}
		g.Offsets, g.Gone = nil, nil
		batches, size, err := tk.read(ctx, c, ascending, g)
		count := len(g.Offsets) + len(g.Gone)
		if count == 0 {
			isRequestsFault := ctx.Err() != nil || errors.Is(err, topology.ErrBusy)
			if err != nil && !isRequestsFault {
				g.Unreadable = ascending[:1] // neither the archive nor a bad file may hold up other records (A6)
				g.ReadFailed = !errors.Is(err, errNotStored)
			}
			return nil, 0, err
		}

		turns = turns[:count]
		hasReadAll := slices.Max(turns) == ascending[count-1]
		if hasReadAll {
			isGone := func(offset topology.Offset) bool { return slices.Contains(g.Gone, offset) }
			g.Offsets = slices.DeleteFunc(append(g.Offsets[:0], turns...), isGone)
			return batches, size, err
		}
	}
}
