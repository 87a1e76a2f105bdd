package kafka

import (
	"fmt"
	"math"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Settings are broker settings that the listener reports under Kafka's names.
type Settings struct {
	ListenAddr    string
	DataDir       string
	FlushInterval time.Duration // 0 if every write is flushed before it is acknowledged

	// These return the cluster's current values, where 0 is unlimited.
	GroupRetention, TransactionalIDRetention func() (_ time.Duration, confirmed bool)

	MaxTransactionTimeout time.Duration

	MinSessionTimeout, MaxSessionTimeout time.Duration
	MaxOffsetMetadataBytes               int
}

func brokerEntry(name string, kind kmsg.ConfigType, source kmsg.ConfigSource, value any, doc string) configEntry {
	text := new(fmt.Sprint(value))
	return configEntry{
		Name: name, Value: text, ConfigType: kind, ReadOnly: true, Source: source, IsDefault: source == kmsg.ConfigSourceDefaultConfig,
		ConfigSynonyms: []configSynonym{{Name: name, Value: text, Source: source}}, Documentation: &doc,
	}
}

// topicDefaultEntries returns the broker configs that hold the defaults of topics. The cluster-wide
// ones are those that follow the cluster rather than a broker's settings.
func (cfg *Config) topicDefaultEntries(clusterWideOnly bool) (entries []configEntry) {
	for i := range topicConfigs {
		tc := &topicConfigs[i]
		if source := tc.defaultSource(); tc.synonym != "" && (!clusterWideOnly || source != kmsg.ConfigSourceDefaultConfig) {
			entries = append(entries, brokerEntry(tc.synonym, tc.values.kind, source, *cfg.defaultOf(tc), tc.doc))
		}
	}
	return entries
}

func (cfg *Config) brokerEntries() []configEntry {
	const integer, text, list, flag = kmsg.ConfigTypeInt, kmsg.ConfigTypeString, kmsg.ConfigTypeList, kmsg.ConfigTypeBoolean
	entries := cfg.topicDefaultEntries(false)
	add := func(name string, kind kmsg.ConfigType, value any, doc string) {
		entries = append(entries, brokerEntry(name, kind, kmsg.ConfigSourceStaticBrokerConfig, value, doc))
	}
	s, defaults, protocol := &cfg.Settings, &cfg.TopicDefaults, cfg.securityProtocol()

	add("broker.id", integer, cfg.Self, "The broker's ordinal.")
	add("node.id", integer, cfg.Self, "The broker's ordinal.")
	add("listeners", list, protocol+"://"+s.ListenAddr, "The address to which this listener is bound.")
	add("listener.security.protocol.map", text, protocol+":"+protocol, "The security protocol of this listener.")
	for _, b := range cfg.Cluster.Brokers() {
		if b.Ordinal != cfg.Self {
			continue
		}
		add("advertised.listeners", list, protocol+"://"+net.JoinHostPort(b.Host, fmt.Sprint(b.Port)), "The address that clients are given.")
		if b.Zone != "" {
			add("broker.rack", text, b.Zone, "The broker's zone.")
		}
	}
	add("log.dirs", list, s.DataDir, "The data directory.")
	add("socket.request.max.bytes", integer, cfg.MaxFrameBytes, "The largest request.")
	add("max.connections", integer, cfg.MaxConnections, "The most connections to this listener.")

	add("auto.create.topics.enable", flag, defaults.AutoCreate, "Whether a Metadata request can create a topic.")
	add("delete.topic.enable", flag, true, "Whether topics can be deleted.")
	add("num.partitions", integer, defaults.Partitions(), "The default partition count.")
	add("default.replication.factor", integer, cfg.replicationFactor(), "The replication factor of all topics.")
	add("log.cleaner.enable", flag, true, "Whether topics can be compacted.")
	add("log.retention.hours", integer, inUnits(*defaults.Config().RetentionMS, time.Hour), "log.retention.ms, rounded up to hours.")
	add("log.retention.minutes", integer, inUnits(*defaults.Config().RetentionMS, time.Minute), "log.retention.ms, rounded up to minutes.")
	add("log.roll.hours", integer, inUnits(*defaults.Config().SegmentMS, time.Hour), "log.roll.ms, rounded up to hours.")

	offsetMinutes := int64(math.MaxInt32)
	if retention, _ := s.GroupRetention(); retention > 0 {
		offsetMinutes = inUnits(retention.Milliseconds(), time.Minute)
	}
	add("offsets.retention.minutes", integer, offsetMinutes, "How long an unused group is kept. 2147483647 is unlimited.")
	add("offsets.topic.num.partitions", integer, topology.GroupsTopic.Partitions, "The partition count of the log of groups.")
	add("offsets.topic.replication.factor", kmsg.ConfigTypeShort, cfg.replicationFactor(), "The replication factor of the log of groups.")
	add("offset.metadata.max.bytes", integer, s.MaxOffsetMetadataBytes, "The largest metadata of a committed offset.")
	add("group.min.session.timeout.ms", integer, s.MinSessionTimeout.Milliseconds(), "The shortest session timeout of a group member.")
	add("group.max.session.timeout.ms", integer, s.MaxSessionTimeout.Milliseconds(), "The longest session timeout of a group member.")

	idRetention, _ := s.TransactionalIDRetention()
	add("transaction.max.timeout.ms", integer, s.MaxTransactionTimeout.Milliseconds(), "The longest timeout of a transaction.")
	add("transactional.id.expiration.ms", integer, min(idRetention.Milliseconds(), math.MaxInt32), "How long an unused transactional id is kept.")
	add("transaction.state.log.num.partitions", integer, topology.TransactionStateTopic.Partitions, "The partition count of the log of transactions.")
	add("transaction.state.log.replication.factor", kmsg.ConfigTypeShort, cfg.replicationFactor(), "The replication factor of the log of transactions.")
	add("transaction.state.log.min.isr", integer, topology.Majority(int(cfg.replicationFactor())), "The replicas that must store a decision.")
	add("transaction.partition.verification.enable", flag, true, "Whether a partition accepts only the batches of open transactions.")
	return entries
}

// inUnits converts milliseconds to a 32-bit count of units, rounding up. -1 stays unlimited.
func inUnits(ms int64, unit time.Duration) int64 {
	if ms < 0 {
		return -1
	}
	return min((ms+unit.Milliseconds()-1)/unit.Milliseconds(), math.MaxInt32)
}

func (cfg *Config) securityProtocol() string {
	protocol := "PLAINTEXT"
	if cfg.TLS.Enabled() {
		protocol = "SSL"
	}
	if cfg.Guard != nil {
		return "SASL_" + protocol
	}
	return protocol
}
