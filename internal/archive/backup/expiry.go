package backup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// collections is how often expired cuts are deleted within the retention.
const collections = 24

// runCollector deletes expired cuts and packs while this broker is the driver.
func (d *driver) runCollector(ctx context.Context) {
	for wait.Sleep(ctx, max(d.cfg.Interval, min(d.cfg.Retention/collections, time.Hour))) {
		if !d.leads() {
			continue
		}
		if err := d.collect(ctx); err != nil && ctx.Err() == nil {
			d.cfg.Logger.Warn().Err(err).Msg("failed to delete expired backups")
		}
	}
}

// collect deletes the expired cuts, and then the packs that no other cut needs (A14).
func (d *driver) collect(ctx context.Context) error {
	store, cluster := d.cfg.Store, d.cfg.cluster()
	expired, newest := time.Now().Add(-d.cfg.Retention), d.newest.Load()
	cuts, err := cut.ListOf(ctx, store, cluster)
	if err != nil {
		return err
	}
	consistent, _ := cut.Select(cuts, time.Time{})
	kept := map[int64]bool{} // by time in ms
	needed := map[string]bool{}
	for i, info := range cuts {
		if info.Time.Before(expired) && i < len(cuts)-1 && info != consistent {
			if err := store.Delete(ctx, info.Key); err != nil {
				return err
			}
			continue
		}
		// A cut refers only to its own packs and to those of its parent, so few cuts must be read.
		if kept[info.Time.UnixMilli()] = true; !info.Parent.IsZero() && !kept[info.Parent.UnixMilli()] {
			c, err := cut.Load(ctx, store, info.Key)
			if err != nil {
				return err
			}
			maps.Copy(needed, c.Packs())
		}
	}
	packs, err := cut.ListPacks(ctx, store, cluster)
	if err != nil {
		return err
	}
	if newest != nil && kept[newest.Time.UnixMilli()] {
		d.checkPacks(newest, packs)
	}
	for _, p := range packs {
		if p.Time.Before(expired) && !kept[p.Time.UnixMilli()] && !needed[p.Name] {
			if err := store.Delete(ctx, p.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkPacks keeps later cuts from inheriting a pack that something else has deleted.
func (d *driver) checkPacks(c *cut.Cut, stored []cut.Pack) {
	missing := c.Packs()
	for _, p := range stored {
		delete(missing, p.Name)
	}
	if len(missing) > 0 {
		d.repack.Store(true)
		d.cfg.Logger.Error().Int("packs", len(missing)).Str("first", slices.Min(slices.Collect(maps.Keys(missing)))).
			Msg("packs of the newest backup cut are missing from the store; the next cut uploads their records again")
	}
}

// Oldest returns what the retained cuts need of the archive (A7). Without a cut, that is everything.
func (s *Service) Oldest(ctx context.Context) (archive.Cut, error) {
	cuts, err := cut.ListOf(ctx, s.cfg.Store, s.cfg.cluster())
	if err != nil || len(cuts) == 0 {
		return archive.Cut{}, err
	}
	c, err := cut.Load(ctx, s.cfg.Store, cuts[0].Key)
	if err != nil {
		return archive.Cut{}, err
	}
	oldest := archive.Cut{Time: c.Time, Logs: map[topology.LogID]archive.State{}}
	for _, l := range c.Logs {
		oldest.Logs[l.LogID] = archive.State{Start: l.Start, End: l.Archived, Base: l.Base}
	}
	return oldest, nil
}
