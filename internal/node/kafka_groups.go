package node

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/views/groups"
)

// makeKafkaGroups also runs without a Kafka listener, because peers that have one call this broker.
func (n *node) makeKafkaGroups() error {
	cfg := kafkagroups.Config{
		Config: n.statelogConfig("kafka-groups"),
		Ring:   n.leadership, Topics: n.catalogue, Native: n.consumers.Admin, HighWatermark: n.store.HighWatermark,
		LogStart: func(log topology.LogID) topology.Offset { return n.store.Info(log).Start },
		// Kafka groups store offsets by name, and a retired topic has lost that.
		TopicDeleted: func(id uuid.UUID) bool { return n.catalogue.Known(id) == topics.Deleted || n.catalogue.IsRetired(id) },
		TxnKnown: func(ctx context.Context, txn core.KafkaTxn) (bool, error) {
			return n.transactions.IsUnfinished(ctx, txn)
		},
		CheckName:  n.groups.CheckKafkaName,
		ExpiryTime: n.expiryTime(n.cfg.GroupRetention),
		Retention:  n.cfg.GroupRetention, MemoryBytes: n.cfg.KafkaGroupMemory, Registerer: n.registry,
	}
	n.kafkaGroups = kafkagroups.New(cfg)
	n.handleCalls(n.kafkaGroups.Calls())
	return nil
}

// statelogConfig returns the dependencies of a replicated state machine.
func (n *node) statelogConfig(component string) statelog.Config {
	return statelog.Config{
		Self: n.members.Self(), Cluster: cluster{n}, Logs: n.store, Appender: n.coalescer, ReadLog: n.reads.Reader.ReadLog,
		FeatureLevel: n.featureLevel, Gate: &n.commitGate, Logger: n.component(component),
	}
}

func servesKafka(cfg *conf.Settings) bool { return cfg.Kafka.Enabled || cfg.KafkaExternal.Enabled }

// makeGroups fills in n.groups. The services that it combines already hold its name checks.
func (n *node) makeGroups() error {
	n.groups = groups.Directory{
		Native: n.consumers.Admin, Kafka: n.kafkaGroups.Admin(), Queues: n.queues, ServesKafka: servesKafka(&n.cfg),
		LookUpTopic: n.catalogue.Lookup, FeatureLevel: n.featureLevel,
		CheckConnected: n.quorum.checkConnected, AwaitTopics: n.awaitTopics,
	}
	return nil
}
