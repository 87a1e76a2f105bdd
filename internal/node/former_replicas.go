package node

import (
	"context"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transactions/committed"
)

// trimDelays is the time between passes over former replicas, in units of return-delay, which also
// paces the other steps of a rebalance.
const trimDelays = 20

// formerReplicas applies retention to logs that this broker no longer replicates, and that
// surplusCopies has not deleted. No leader pushes their start offset (P9).
type formerReplicas struct {
	store interface {
		Info(log topology.LogID) data.LogInfo
		SetStart(log topology.LogID, start topology.Offset) error
	}
	topics func() []topology.Topic
	old    func(start token.Token) bool // reports whether this broker is no longer a replica
	ends   func(ctx context.Context, t topology.Topic) map[topology.Partition]committed.Bounds
	log    zerolog.Logger
}

func (n *node) trimFormerReplicas(ctx context.Context) error {
	c := cluster{n}
	copies := formerReplicas{
		store: n.store, topics: n.catalogue.List, ends: n.consumers.Admin.Ends, log: n.log,
		old: func(start token.Token) bool {
			_, err := c.Leader(start)
			return err == nil && !c.Copies(start)
		},
	}
	tick := time.NewTicker(min(max(trimDelays*n.cfg.ReturnDelay, time.Second), 5*time.Minute))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if n.featureLevel() >= topology.Level3 && !n.members.isRemoved() {
				n.surplus.drop(ctx, n.catalogue.List())
			}
			copies.trim(ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

// trim advances each log to its leader's start offset. Partitions with an unreachable leader are
// retried on the next pass.
func (c *formerReplicas) trim(ctx context.Context) {
	for _, t := range c.topics() {
		var old []topology.Partition
		for p := range topology.Partition(t.Partitions) {
			if info := c.store.Info(t.Log(p)); info.End > info.Start && c.old(t.PartitionToken(p)) {
				old = append(old, p)
			}
		}
		if len(old) == 0 {
			continue
		}
		leaders := c.ends(ctx, t)
		for _, p := range old {
			log, start := t.Log(p), leaders[p].Start
			if start <= c.store.Info(log).Start {
				continue
			}
			if err := c.store.SetStart(log, start); err != nil {
				c.log.Warn().Err(err).Stringer("topic", t.ID).Int32("partition", int32(p)).Msg("failed to trim a former replica")
			}
		}
	}
}
