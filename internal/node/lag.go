package node

import (
	"path/filepath"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/native"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/laghttp"
	"github.com/skeinmq/skein/internal/views/lagview"
)

// makeLag creates the lag monitor for this cluster's consumer groups.
func (n *services) makeLag() (err error) {
	if n.cfg.LagRefresh == 0 {
		return nil
	}
	source := lagview.Source{Self: n.members.Self(), Ring: n.leadership, Logs: n.views.Led(), Native: n.consumers.Admin, Queues: n.queues.Leader, Topics: n.catalogue}
	source.Backlogs = &lagview.Backlogs{}
	if servesKafka(&n.cfg) {
		source.Kafka = n.kafkaGroups
	}
	cfg := native.Config{
		Self: n.members.Self(), Peers: &n.cluster, Ring: n.leadership, Sample: source.Sample, Look: source.Standings, Names: source.Names,
		Refresh: n.cfg.LagRefresh, MaxWindows: n.cfg.LagMaxPartitions, Registerer: n.registry,
		HasID: func(topic string, id [16]byte) bool {
			t, ok := n.catalogue.ByID(uuid.UUID(id))
			return ok && t.Name == topic && t.State != topology.TopicDeleted
		},
		TokenOf: func(topic string, partition int32) (token.Token, bool) {
			t, exists := n.catalogue.Lookup(topic)
			if !exists || int(partition) >= t.Partitions {
				return 0, false
			}
			return t.PartitionToken(topology.Partition(partition)), true
		},
		WaitsAt: func(topic string, p topology.Partition, at topology.Offset) topology.Waits {
			t, _ := n.catalogue.Lookup(topic)
			return t.WaitsAt(p, at)
		},
		File: filepath.Join(n.cfg.DataDir, "lag"), Logger: n.component("lag"),
		State: lag.Config{Cluster: n.cfg.LagCluster, Limits: lag.Limits{StopAfterLeast: n.cfg.LagStopLeast, StopAfterMost: n.cfg.LagStopMost}},
	}
	if n.lag, err = native.New(cfg); err != nil {
		return err
	}
	n.handleCalls(n.lag.Calls())
	collector := laghttp.NewCollector(n.lag)
	collector.OmitPartitions = !n.cfg.LagPartitionMetrics
	collector.MaxIdlePartitions = max(1, n.cfg.LagMaxPartitions/10)
	return n.registry.Register(collector)
}

// registerLag adds the monitor's routes to r.
func (n *node) registerLag(r *httpd.Router) {
	if n.lag == nil {
		return
	}
	view := n.lagView()
	laghttp.New(laghttp.Config{
		Clusters: map[string]laghttp.Cluster{n.cfg.LagCluster: view},
		Modules: map[string]map[string]any{"cluster": {n.cfg.LagCluster: map[string]any{
			"class-name": "skein", "servers": n.members.Cluster().Hosts, "offset-refresh": int(n.cfg.LagRefresh.Seconds()),
		}}},
	}).Register(r)
	laghttp.RegisterGroup(r, lagview.ListedView{View: view})
}

func (n *services) lagView() lagview.View {
	return lagview.View{
		Cluster: n.cfg.LagCluster, Monitor: n.lag, Catalog: n.catalogue, Admin: &n.groups,
		Ends: n.consumers.Admin.Ends, AwaitTopics: n.awaitTopics, Guard: n.guard,
	}
}
