package node

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/admin"
	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/kafkagroups"
	"github.com/skeinmq/skein/internal/statelog"
	"github.com/skeinmq/skein/internal/topics"
)

// makeKafkaGroups also runs without a Kafka listener, because peers that have one call this broker.
func (n *node) makeKafkaGroups() error {
	cfg := kafkagroups.Config{
		Config: statelog.Config{
			Self: n.members.Self(), Cluster: cluster{n}, Logs: n.store, Appender: n.coalescer, ReadLog: n.consumers.ReadLog,
			FeatureLevel: n.featureLevel, Logger: n.component("kafka-groups"),
		},
		Topics: n.catalogue, Native: n.consumers.Admin, HighWatermark: n.store.HighWatermark,
		TopicDeleted: func(id uuid.UUID) bool { return n.catalogue.Known(id) == topics.Deleted },
		Retention:    n.cfg.GroupRetention, MemoryBytes: n.cfg.KafkaGroupMemory, Registerer: n.registry,
	}
	if n.isSingleNode() {
		cfg.Cluster = soleLeader{cluster{n}}
	}
	n.kafkaGroups = kafkagroups.New(cfg)
	for name, h := range n.kafkaGroups.Calls() {
		n.gossip.HandleCall(name, h)
	}
	return nil
}

func (n *node) servesKafka() bool { return n.cfg.Kafka.Enabled || n.cfg.KafkaExternal.Enabled }

// groupAdmin administers the groups of all enabled protocols.
func (n *node) groupAdmin() admin.Groups {
	if n.servesKafka() {
		return n.kafkaGroups.Admin()
	}
	return n.consumers.Admin
}

func (n *node) checkNativeGroupName(ctx context.Context, group string) error {
	if n.servesKafka() {
		return n.kafkaGroups.Admin().CheckNativeName(ctx, group)
	}
	return nil
}

// kafkaProgress yields the committed offsets of the Kafka groups that this broker coordinates, for
// the lag monitor. An empty group selects all. Unavailable groups are left to the next sample.
func (n *node) kafkaProgress(ctx context.Context, group string, yield func(consuming.Progress)) {
	if !n.servesKafka() {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := time.AfterFunc(time.Second, cancel) // for each page of groups
	defer patience.Stop()
	_ = n.kafkaGroups.Progress(ctx, group, func(g kafkagroups.Progress) {
		patience.Stop()
		defer patience.Reset(time.Second)
		for _, p := range g.Partitions {
			if c := p.Committed; c != nil {
				yield(consuming.Progress{
					Group: g.Name, Topic: *p.Topic, Partition: p.Partition, Member: p.Owner, Owner: g.Owner,
					Offset: c.Offset, Committed: c.Time, Reached: c.End, Start: p.Start, End: p.End,
				})
			}
		}
	})
}
