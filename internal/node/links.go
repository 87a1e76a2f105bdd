package node

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/links"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/links/standby"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/transport/kafka"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LinkConverter translates the metadata of a link's source as the Kafka listener would.
var LinkConverter = source.Converter{
	Configs: kafka.ImportConfigs,
	ACL: func(b kmsg.CreateACLsRequestCreation) (core.ACL, error) {
		acl, err := kafka.ImportACL(b)
		if err != nil {
			return acl, err
		}
		return auth.CheckACL(acl)
	},
}

// mirrorConfigs is LinkConverter.Configs, except that an age which the source's topic inherits stays a default
// if this cluster has the same one. As a topic's own limit, it would not wait for groups after a failover (P21).
func (n *services) mirrorConfigs(own, inherited map[string]string) (_ topology.TopicConfig, unused map[string]string) {
	config, unused := LinkConverter.Configs(own, inherited)
	defaults := n.catalogue.EffectiveConfig(topology.Topic{})
	isDefault := func(name string, value, fallback *int64) bool {
		return own[name] == "" && value != nil && *value > 0 && *value == *fallback
	}
	if isDefault("retention.ms", config.RetentionMS, defaults.RetentionMS) {
		config.RetentionMS = nil
	}
	if isDefault("delete.retention.ms", config.DeleteRetentionMS, defaults.DeleteRetentionMS) {
		config.DeleteRetentionMS = nil
	}
	return config, unused
}

// makeLinks also runs without a links file, because a failover must work after a link was removed.
func (n *services) makeLinks() (err error) {
	cfg := links.Config{
		Self: n.members.Self(), Cluster: &n.cluster, ReadLog: n.reads.Reader.ReadLog, FeatureLevel: n.featureLevel, Logger: n.component("links"),
		Converter: LinkConverter, Margins: n.margins(), Catalog: n.importTarget, Importer: n.importer, Led: importLogs{n}, Copies: n.views.Consumed(),
		Ring: n.leadership, Confirm: n.Confirm, ClusterID: n.owner.ClusterID, Registerer: n.registry, FetchMemory: n.cfg.MemoryBudget / 2,
	}
	cfg.Converter.Configs = n.mirrorConfigs
	cfg.Recoveries = n.owner.Recoveries
	jobs := queues.NewStandby(n.queues)
	n.handleCalls(jobs.Calls())
	cfg.Offsets = linkGroups{n.consumers.Admin, n}
	cfg.Jobs = standby.Cluster{Topics: n.catalogue, Queues: jobs, Schedules: n.schedules}
	if follower := n.schemas.Follower(); follower != nil {
		cfg.Schemas = follower
	}
	if n.guard != nil {
		cfg.Authorize = n.authorizeCluster
		cfg.RemovedACLs = n.accounts.RemovedACLs
	}
	if n.cfg.LinksFile != "" {
		if cfg.Links, err = source.Load(n.cfg.LinksFile); err != nil {
			return err
		}
	}
	if n.options.DialSource != nil {
		for i := range cfg.Links {
			cfg.Links[i].DialWith(n.options.DialSource)
		}
	}
	n.links = links.New(cfg)
	n.handleCalls(n.links.Calls())
	return nil
}

func (n *node) standbyExporter() *standby.Exporter {
	return &standby.Exporter{
		Cluster: n.links.Jobs(), Groups: n.links.Groups(), ListTopics: n.catalogue.List, Leader: n.Leader,
		FeatureLevel: n.featureLevel, CheckExisted: n.catalogue.CheckExisted,
		Defaults:  func() string { return fmt.Sprint(n.settingsInEffect().Shared()) },
		Authorize: n.permissions.Authorize, Permits: n.permissions.Permits, CheckPolicy: n.checkPolicy,
	}
}

// linkGroups implements standby.LocalGroups.
type linkGroups struct {
	*groupadmin.Admin
	n *services
}

func (g linkGroups) CheckCurrent(ctx context.Context) error {
	err := g.n.quorum.checkConnected()
	if err != nil {
		return err
	}
	return g.n.awaitTopics(ctx)
}

func (g linkGroups) ScanKafka(ctx context.Context, ranges call.Ranges, yield func(manifest.GroupOffsets)) error {
	return g.n.kafkaGroups.ScanOffsets(ctx, ranges, yield)
}
