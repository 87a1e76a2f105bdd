package access

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type fetcher struct {
	g    *Guard
	next core.Fetcher
}

func (w fetcher) FindTopic(ctx context.Context, c core.Caller, name string) (topology.Topic, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, name); err != nil {
		return topology.Topic{}, err
	}
	return w.next.FindTopic(ctx, c, name)
}

func (w fetcher) FindPartition(ctx context.Context, c core.Caller, t topology.Topic, p topology.Partition) (topology.Topic, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, t.Name); err != nil {
		return topology.Topic{}, err
	}
	return w.next.FindPartition(ctx, c, t, p)
}

func (w fetcher) Fetch(ctx context.Context, c core.Caller, r core.FetchRequest, respond core.Responder[core.FetchResult]) error {
	check := func() error { return w.g.authorizeRead(c, r.Topic.Name) }
	return whilePermitted(ctx, check, func(ctx context.Context) error {
		respond, err := meterFetch(w.g, c, &r.FetchLimits, respond)
		if err != nil {
			return err
		}
		return w.next.Fetch(ctx, c, r, respond)
	})
}

func (w fetcher) ListOffsets(ctx context.Context, c core.Caller, t topology.Topic, partitions []topology.Partition, start core.Start) ([]core.PartitionPosition, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, t.Name); err != nil {
		return nil, err
	}
	return w.next.ListOffsets(ctx, c, t, partitions, start)
}

func (w fetcher) MemoryContended(c core.Caller) bool { return w.next.MemoryContended(c) }
