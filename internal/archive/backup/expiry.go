package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/base/wait"
)

// collections is how often expired cuts are deleted within the retention.
const collections = 24

// A collector deletes expired cuts, packs and pins while this broker is the driver. It never reads
// the wall clock, which may be wrong (A21).
type collector struct {
	*driver
	seen map[string]time.Time // since when each key of the last collection has been listed
}

func (c *collector) run(ctx context.Context) {
	for wait.Sleep(ctx, max(c.cfg.Interval, min(c.cfg.retention()/collections, time.Hour))) {
		if !c.leads() {
			continue
		}
		if err := c.collect(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn().Err(err).Msg("failed to delete expired backups")
		}
	}
}

// collect deletes the expired cuts, and then the packs that no other cut needs (A14).
func (c *collector) collect(ctx context.Context) error {
	store, cluster := c.cfg.Store, c.cfg.cluster()
	var cuts []cut.Info
	var packs []cut.Pack
	var pins []cut.StoredPin
	err := archive.Owned(ctx, c.cfg.Claim, func() (err error) {
		if cuts, err = cut.ListOf(ctx, store, cluster); err == nil {
			packs, err = cut.ListPacks(ctx, store, cluster)
		}
		if err == nil { // last, so that a restore has the least time to pin a cut unnoticed
			pins, err = cut.ListPins(ctx, store, cluster)
		}
		return err
	})
	if err != nil {
		return err
	}
	retention, confirmed := c.cfg.Retention()
	if !confirmed {
		return nil
	}
	now, before := time.Now(), c.seen
	c.seen = map[string]time.Time{}
	listedFor := func(key string) time.Duration {
		since, ok := before[key]
		if !ok {
			since = now
		}
		c.seen[key] = since
		return now.Sub(since)
	}

	var garbage []string
	kept := map[int64]bool{} // cuts, by time in ms
	pinned := map[int64]bool{}
	for _, p := range pins {
		if listedFor(fmt.Sprint(p.Key, p.Modified.UnixNano())) < cut.PinLifetime {
			pinned[p.Cut.UnixMilli()] = true
		} else {
			garbage = append(garbage, p.Key)
		}
	}
	// A cut is at least as old as its successor plus the time between the two. That time counts for
	// two intervals at most, because it may be a step of the clock.
	var expired time.Time // of the newest cut that is older than the retention
	var age time.Duration
	for i, info := range slices.Backward(cuts) {
		if i < len(cuts)-1 {
			age += min(cuts[i+1].Time.Sub(info.Time), 2*c.cfg.Interval)
		}
		if age = max(age, listedFor(info.Key)); age >= retention && expired.IsZero() {
			expired = info.Time
		}
	}
	consistent, _ := cut.Select(cuts, time.Time{})
	for i, info := range cuts {
		if ms := info.Time.UnixMilli(); info.Time.After(expired) || i == len(cuts)-1 || info == consistent || pinned[ms] {
			kept[ms] = true
		} else {
			garbage = append(garbage, info.Key)
		}
	}
	packs = slices.DeleteFunc(packs, func(p cut.Pack) bool {
		return listedFor(p.Key) < retention && p.Time.After(expired) || kept[p.Time.UnixMilli()]
	})
	for _, key := range garbage {
		if err := store.Delete(ctx, key); err != nil {
			return err
		}
	}

	// A cut refers only to its own packs and to those of its parent, so few cuts must be read.
	needed := map[string]bool{}
	if newest := c.newest.Load(); newest != nil { // the next parent, even if the store has lost it
		needed = newest.Packs()
	}
	for _, info := range cuts {
		if kept[info.Time.UnixMilli()] && !info.Parent.IsZero() && !kept[info.Parent.UnixMilli()] {
			loaded, err := cut.Load(ctx, store, info.Key)
			if err != nil {
				return err
			}
			maps.Copy(needed, loaded.Packs())
		}
	}
	for _, p := range packs {
		if !needed[p.Name] {
			if err := store.Delete(ctx, p.Key); err != nil {
				return err
			}
		}
	}
	return nil
}
