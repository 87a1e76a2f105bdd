package node

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/growth"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

func (n *services) makeGrowth() error {
	n.growth = growth.New(growth.Config{
		Self:              n.members.Self(),
		Calls:             n.calls,
		Ring:              n.leadership,
		Catalog:           n.catalogue,
		Producer:          n.producer,
		AwaitTransactions: n.outbox.AwaitTopic,
		LogStart:          func(log topology.LogID) topology.Offset { return n.views.Client().Info(log).Start },
		Brokers:           n.possibleLeaders,
		Live:              n.Live,
		Began:             n.catalogue.GrowthBegan(),
		Logger:            n.component("growth"),
	})
	return nil
}

// possibleLeaders returns the members, and the brokers that are leaving but still replicate a range.
func (n *services) possibleLeaders() []topology.Ordinal {
	return topology.Brokers(n.members.Cluster().Size(), n.Replicas())
}

// growingCatalog is the catalog for clients' requests, which must complete the growths that they begin.
type growingCatalog struct {
	*topics.Catalogue
	growth *growth.Service
}

func (c growingCatalog) Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	return c.growth.Update(ctx, name, patch)
}
