package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// PartitionsAdded reports that some topic has grown. It does not block.
func (s *Service) PartitionsAdded() {
	s.binder.grown.Store(true)
	notify(s.feeds.rebind)
}

// extend adds the partitions of t from first on to a bound subscription. The group reads them from
// the start, whatever its reset policy (T5). The caller holds sub.binding.
func (bd *binder) extend(ctx context.Context, sub *subscription, t topology.Topic, first topology.Partition, since time.Time) {
	tp := bd.store.Topic(t)
	if !bd.cfg.Cluster.Standalone { // there, a missing offset already means the start
		var led []topology.Partition
		for p := first; int(p) < t.Partitions; p++ {
			if _, err := bd.store.Load(tp, p); err == nil {
				led = append(led, p)
			}
		}
		start := func(log topology.LogID) (topology.Offset, error) { return bd.cfg.Logs.Info(log).Start, nil }
		if err := bd.initEach(ctx, sub.group.name, since, tp, led, start); err != nil {
			bd.log.Warn().Err(err).Str("group", sub.group.name).Str("topic", t.Name).Msg("failed to store initial offsets; will retry")
		}
	}
	bd.feeds.attach(sub, t, tp)
}
