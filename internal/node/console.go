package node

import (
	"context"
	"net/http"
	"runtime"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/transport/console"
)

// withConsole serves the web console in front of the client API.
func (n *node) withConsole(api http.Handler) http.Handler {
	cfg := console.Config{
		Broker: &n.core, Links: n.links, Peers: adminhttp.Forwarder(n.proxy),
		Guard: n.guard, Sessions: n.accounts, Origins: n.cfg.AllowedOrigins,
		Throughput: &n.throughput, TopicDefaults: n.topicDefaults, FeatureLevel: n.featureLevel,
		Decoder: n.decoder, Schemas: n.schemas.Cache(), Registry: n.schemas.Schemas(),
		Searches: console.NewSearchPool(runtime.GOMAXPROCS(0), n.registry),
	}
	if n.objects != nil {
		cfg.Backups = backupView{n}
	}
	if n.lag != nil {
		cfg.Lag = map[string]console.LagSource{n.cfg.LagCluster: n.lagView()}
	}
	return console.Mount(cfg, api)
}

func (n *node) topicDefaults() core.TopicInfo {
	t := topology.Topic{Partitions: n.defaultPartitions()}
	if p := n.cfg.DefaultPartitioner; p != "" {
		t.Config.Partitioner = &p
	}
	return core.TopicInfo{Topic: t, EffectiveConfig: n.catalogue.EffectiveConfig(t)}
}

// sampleThroughput feeds the console's chart until ctx ends.
func (n *node) sampleThroughput(ctx context.Context) error {
	n.throughput.Run(ctx, func(ctx context.Context) []topology.BrokerStatus {
		info, _ := n.admin.DescribeCluster(ctx, core.Caller{}) // without brokers there is no sample
		return info.Brokers
	})
	return nil
}
