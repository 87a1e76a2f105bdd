package backup

import (
	"context"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Retained returns what the cuts of a cluster need of the archive (A7). It needs no Service, because
// cuts also count on a broker that takes none. If cuts continue and there is none yet, they need everything.
func Retained(ctx context.Context, store objectstore.Store, claim archive.Claim, cluster string, continues bool) (oldest archive.Cut, _ error) {
	var last archive.Cut
	err := archive.Owned(ctx, claim, func() error {
		cuts, err := cut.ListOf(ctx, store, cluster)
		if err != nil || len(cuts) == 0 {
			return err
		}
		oldest, err = loadExtent(ctx, store, cuts[0])
		if err == nil && !continues {
			last, err = loadExtent(ctx, store, cuts[len(cuts)-1])
		}
		return err
	})
	if !continues {
		oldest.Last = &last
	}
	return oldest, err
}

func loadExtent(ctx context.Context, store objectstore.Store, info cut.Info) (archive.Cut, error) {
	c, err := cut.Load(ctx, store, info.Key)
	if err != nil {
		return archive.Cut{}, err
	}
	extent := archive.Cut{Time: c.Time, Logs: map[topology.LogID]archive.State{}}
	for _, l := range c.Logs {
		extent.Logs[l.LogID] = archive.State{Start: l.Start, End: l.End, Base: l.Base}
	}
	return extent, nil
}
