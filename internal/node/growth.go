package node

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/growth"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/producing"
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
	brokers := n.Replicas()
	for member := range topology.Ordinal(n.members.Cluster().Size()) {
		brokers = append(brokers, member)
	}
	slices.Sort(brokers)
	return slices.Compact(brokers)
}

// growingCatalog is the catalog for clients' requests, which must complete the growths that they begin.
type growingCatalog struct {
	*topics.Catalogue
	growth *growth.Service
}

func (c growingCatalog) Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	return c.growth.Update(ctx, name, patch)
}

// makeMisplacingQuery returns producing.ProducerConfig.IsMisplacingAtPeers.
func (n *services) makeMisplacingQuery() func(context.Context, producing.TopicProducer) bool {
	ask := call.New(n.calls, "growth/misplacing", func(_ context.Context, id producing.TopicProducer) (bool, error) {
		return n.producer.IsMisplacing(id), nil
	}).WithTimeout(time.Second)
	return func(ctx context.Context, id producing.TopicProducer) bool {
		mayBe := func(r call.Result[bool]) bool { return r.Value || r.Err != nil }
		return slices.ContainsFunc(ask.AtEach(ctx, n.Live(), id), mayBe)
	}
}
