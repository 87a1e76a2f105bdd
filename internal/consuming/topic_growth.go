package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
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

// addPartitions extends a stream of all partitions if the topic has grown.
func (f *partitionStream) addPartitions() {
	s := f.st.s
	t, _ := s.cfg.Topics.ByID(f.st.topic.ID)
	if t.Partitions > s.cfg.Streams.Partitions {
		f.st.finish(endError) // the reconnect is rejected with the limit
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p := len(f.id.Partitions); p < t.Partitions; p++ {
		f.id.Partitions = append(f.id.Partitions, core.PartitionPosition{Partition: topology.Partition(p)})
		f.sources = append(f.sources, s.cluster.self())
		notify(f.running[s.cluster.self()].changed)
	}
}
