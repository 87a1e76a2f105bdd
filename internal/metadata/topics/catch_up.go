package topics

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// startupGrace is how long after New the first elections are worth waiting for.
const startupGrace = 15 * time.Second

var errBehind = fmt.Errorf("%w: this broker has not caught up with the topic metadata since it started", topology.ErrUnavailable)

// CatchUp returns nil once List reflects every change from before this broker started (T1). The stored
// view may lack some: it is not synced to disk, and misses what happened during the downtime.
func (c *Catalogue) CatchUp(ctx context.Context) error {
	if !c.view.isBehind() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.HoldTimeout)
	defer cancel()
	return call.Retry(ctx, call.Read, startupGrace-time.Since(c.started), func(bool) error {
		c.syncer.replayLed(ctx)
		c.syncer.compareAll(ctx)
		if c.view.isBehind() {
			return errBehind
		}
		return nil
	})
}

// HasCaughtUp reports, without waiting, whether CatchUp's guarantee holds for one topic.
func (c *Catalogue) HasCaughtUp(name string) bool { return c.view.partitionOf(name).caughtUp.Load() }

// isBehind reports whether the view may lack a change from before this broker started.
func (v *view) isBehind() bool {
	return slices.ContainsFunc(v.partitions, func(p *partition) bool { return !p.caughtUp.Load() })
}
