package lifecycle

import (
	"context"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

// trimDelays is the time between passes over former replicas, in units of return-delay, which also
// paces the other steps of a rebalance.
const trimDelays = 20

// FormerReplicas applies retention to logs that this broker no longer replicates, and that
// SurplusCopies has not deleted. No leader pushes their start offset (P9).
type FormerReplicas struct {
	Store   *data.Store
	Topics  func() []topology.Topic
	Moved   func(start token.Token) bool                                                        // reports whether this broker is no longer a replica
	Ends    func(ctx context.Context, t topology.Topic) map[topology.Partition]committed.Report // from the leaders
	Surplus *SurplusCopies
	MayDrop func() bool // reports whether Surplus may run
	Logger  zerolog.Logger

	ReturnDelay time.Duration
}

// Run deletes and trims the logs periodically until ctx ends. It deletes sooner on a disk that is
// more than half full.
func (c *FormerReplicas) Run(ctx context.Context) error {
	tick := time.Tick(min(max(trimDelays*c.ReturnDelay, time.Second), 5*time.Minute))
	urgent := time.Tick(max(c.ReturnDelay, time.Second))
	for {
		select {
		case <-tick:
			if c.MayDrop() {
				c.Surplus.Drop(ctx, c.Topics())
			}
			c.trim(ctx)
		case <-urgent:
			disk := c.Store.LastDiskUsage()
			halfFull := disk.Free-disk.Kept < disk.Total/2
			if halfFull && c.MayDrop() {
				c.Surplus.Drop(ctx, c.Topics())
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// trim advances each log to its leader's start offset. Partitions with an unreachable leader are
// retried on the next pass.
func (c *FormerReplicas) trim(ctx context.Context) {
	for _, t := range c.Topics() {
		var old []topology.Partition
		for p := range topology.Partition(t.Partitions) {
			if info := c.Store.Info(t.Log(p)); info.End > info.Start && c.Moved(t.PartitionToken(p)) {
				old = append(old, p)
			}
		}
		if len(old) == 0 {
			continue
		}
		leaders := c.Ends(ctx, t)
		for _, p := range old {
			log, start := t.Log(p), leaders[p].Start
			if start <= c.Store.Info(log).Start {
				continue
			}
			if err := c.Store.SetStart(log, start); err != nil {
				c.Logger.Warn().Err(err).Stringer("topic", t.ID).Int32("partition", int32(p)).Msg("failed to trim a former replica")
			}
		}
	}
}
