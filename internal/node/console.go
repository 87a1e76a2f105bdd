package node

import (
	"context"
	"net/http"
	"runtime"
	"slices"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// withConsole serves the web console in front of the client API.
func (n *node) withConsole(api http.Handler) http.Handler {
	cfg := console.Config{
		Broker: &n.core, Links: n.links, Peers: adminhttp.Forwarder(n.Forward),
		Guard: n.guard, Sessions: n.accounts, Origins: n.cfg.AllowedOrigins,
		Throughput: &n.throughput, TopicDefaults: n.topicDefaults,
		Decoder: n.decoder, Schemas: n.schemas.Cache(), Registry: n.schemas.Schemas(),
		DeadLetterTopic: n.consumers.Admin.DeadLetterTopic, Subscription: n.consumers.Subscription,
		CanonicalPrincipal: auth.CanonicalPrincipal, CanonicalACL: auth.CanonicalACL,
		Searches: console.NewSearchPool(runtime.GOMAXPROCS(0), n.registry),
	}
	connections := call.New(n.calls, "console/connections", func(context.Context, call.None) (httpd.Connections, error) {
		return n.listeners.pools.http.Pending.Connections(), nil
	})
	cfg.Connections = atAllBrokers(n, connections)
	cfg.ReachesQuorum = n.quorum.reachesQuorum
	cfg.ProduceWarning = n.produceWarnings.Latest
	cfg.TopicUsage = n.topicUsage
	if n.cfg.SchemaRegistry.URL == "" {
		cfg.Registrar = n.schemas
	}
	if n.objects != nil {
		cfg.Backups = backupView{&n.services}
	}
	if n.lag != nil {
		cfg.Lag = map[string]console.LagSource{n.cfg.LagCluster: n.lagView()}
	}
	return console.Mount(cfg, api)
}

// atAllBrokers includes the brokers that are down, so that their results are errors and not absent.
func atAllBrokers[T any](n *node, c call.Call[call.None, T]) func(context.Context) []call.Result[T] {
	return func(ctx context.Context) []call.Result[T] {
		live := append(n.Live(), n.members.Self())
		results := c.AtEach(ctx, live, call.None{})
		for o := range topology.Ordinal(n.members.Size()) {
			if !slices.Contains(live, o) {
				results = append(results, call.Result[T]{Broker: o, Err: topology.ErrUnavailable})
			}
		}
		return results
	}
}

func (n *node) topicDefaults() core.TopicInfo {
	t := topology.Topic{Partitions: n.defaultPartitions()}
	t.Config.Partitioner = new(n.cfg.DefaultPartitioner)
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
