package kafka

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicDefaults are the broker's settings for new topics.
type TopicDefaults struct {
	Partitions func() int
	Config     func() topology.TopicConfig // with all of Skein's own settings
	AutoCreate bool
	// Partitioner is for new topics. That of Config is for topics that were stored without one.
	Partitioner topology.Partitioner
}

// topicConfig describes one Kafka topic config. Its text is stored in topology.TopicConfig.Kafka,
// unless it has a field and the field's value reads back the same.
type topicConfig struct {
	name     string
	synonym  string // the broker config that holds the default, if any
	values   valueType
	fallback string // Kafka's default
	field    *configField
	doc      string
}

const (
	partitionerConfig   = "partitioner"
	flushMessagesConfig = "flush.messages"
	flushMSConfig       = "flush.ms"
	maxLong             = "9223372036854775807"

	docInert     = "Has no effect in Skein."
	docNoTiering = "Has no effect: Skein archives every topic, and keeps evicted records when tiering is turned off."
)

// topicConfigs lists the configs of Kafka 4.4, with its types and ranges, and Skein's partitioner.
var topicConfigs = func() []topicConfig {
	const anyInt = math.MaxInt32
	return []topicConfig{
		{"cleanup.policy", "log.cleanup.policy", policyList, "delete", settingField("cleanupPolicy"),
			"Whether old records are deleted, compacted, or both. An empty list keeps all records."},
		{"message.timestamp.type", "log.message.timestamp.type", oneOf(topology.SettingKeywords("timestampType")...), "CreateTime", settingField("timestampType"),
			"Whether records have the producer's timestamp or the broker's."},
		{partitionerConfig, "", oneOf(topology.SettingKeywords("partitioner")...), "", settingField("partitioner"),
			"How HTTP and Go producers map keys to partitions. It is fixed at creation."},
		{"retention.ms", "log.retention.ms", longFrom(-1), "604800000", settingField("retentionMs"),
			"How long records are kept after they were appended. -1 is unlimited."},
		{"retention.bytes", "log.retention.bytes", longFrom(math.MinInt64), "-1", settingField("retentionBytes"),
			"How many bytes each partition keeps. A negative value is unlimited."},
		{topology.ConfigMaxMessageBytes, "message.max.bytes", intIn(0, anyInt), "1048588", settingField("maxRecordBytes"),
			"The largest record batch, after compression."},
		{"segment.bytes", "log.segment.bytes", intIn(14, anyInt), "1073741824", settingField("segmentBytes"), // Kafka 3's range; 4 starts at 1 MiB
			"The size at which a segment file rolls. Values below 64 KiB act as 64 KiB."},
		{"segment.ms", "log.roll.ms", longFrom(1), "604800000", settingField("segmentMs"),
			"The age at which a segment file rolls. Values below one second act as one second."},
		{"delete.retention.ms", "log.cleaner.delete.retention.ms", longFrom(0), "86400000", settingField("deleteRetentionMs"),
			"How long compaction keeps a tombstone."},
		{"min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", longFrom(0), "0", settingField("minCompactionLagMs"),
			"How long a record is exempt from compaction."},

		{topology.ConfigCompressionType, "compression.type", oneOf(append([]string{"producer"}, topology.CompressionTypes...)...), "producer", nil,
			"The codec in which batches are stored. With producer, each batch keeps its own."},
		{topology.ConfigMaxCompactionLagMS, "log.cleaner.max.compaction.lag.ms", longFrom(1), maxLong, nil,
			"The age at which a record makes compaction start."},
		{topology.ConfigMinDirtyRatio, "log.cleaner.min.cleanable.ratio", ratio, "0.5", nil,
			"The uncompacted share of a partition at which compaction starts."},
		{topology.ConfigMaxDecompressedBytes, "max.decompressed.message.bytes", intIn(1, anyInt-8), "2147483639", nil,
			"The largest record in a compressed batch, after decompression. Whatever the value, the whole batch may expand to at most 63 MiB."},
		{topology.ConfigTimestampAfterMS, "log.message.timestamp.after.max.ms", longFrom(0), strconv.Itoa(topology.DefaultTimestampAfterMS), nil,
			"How far a record's timestamp may be ahead of the broker's clock."},
		{topology.ConfigTimestampBeforeMS, "log.message.timestamp.before.max.ms", longFrom(0), maxLong, nil,
			"How far a record's timestamp may be behind the broker's clock."},
		{topology.ConfigMinInSyncReplicas, "min.insync.replicas", intIn(1, anyInt), "1", nil,
			"How many replicas must store a record before acks=all succeeds. A majority always must."},
		{flushMessagesConfig, "log.flush.interval.messages", longFrom(1), maxLong, nil,
			"The most records that may be unflushed. With flush=always, none is."},
		{flushMSConfig, "log.flush.interval.ms", longFrom(0), maxLong, nil,
			"How long a record may be unflushed. With flush=always, none is."},
		{remoteStorageConfig, "", boolean, "false", settingField("remoteStorage"),
			"Whether archived records may leave the brokers' disks. It needs brokers with archive-url."},
		{localRetentionMSConfig, "log.local.retention.ms", longFrom(-2), "-2", settingField("localRetentionMs"),
			"With remote.storage.enable, how long records stay on the disks. -2 is the broker's default, or else retention.ms."},
		{localRetentionBytesConfig, "log.local.retention.bytes", longFrom(-2), "-2", settingField("localRetentionBytes"),
			"With remote.storage.enable, how many bytes of each partition stay on the disks. -2 is the broker's default, or else retention.bytes."},

		{"compression.gzip.level", "compression.gzip.level", gzipLevel, "-1", nil, docInert},
		{"compression.lz4.level", "compression.lz4.level", intIn(1, 17), "9", nil, docInert},
		{"compression.zstd.level", "compression.zstd.level", intIn(-131072, 22), "3", nil, docInert},
		{"errors.deadletterqueue.group.enable", "", boolean, "false", nil, "Has no effect: any topic can hold the dead letters of a share group."},
		{"file.delete.delay.ms", "log.segment.delete.delay.ms", longFrom(0), "60000", nil, docInert},
		{"follower.replication.throttled.replicas", "", replicaList, "", nil, docInert},
		{"index.interval.bytes", "log.index.interval.bytes", intIn(0, anyInt), "4096", nil, docInert},
		{"leader.replication.throttled.replicas", "", replicaList, "", nil, docInert},
		{"preallocate", "log.preallocate", boolean, "false", nil, docInert},
		{"remote.copy.lag.bytes", "log.remote.copy.lag.bytes", longFrom(-1), "-1", nil, docNoTiering},
		{"remote.copy.lag.ms", "log.remote.copy.lag.ms", longFrom(-1), "0", nil, docNoTiering},
		{"remote.log.copy.disable", "", boolean, "false", nil, docNoTiering},
		{"remote.log.delete.on.disable", "", boolean, "false", nil, docNoTiering},
		{"segment.index.bytes", "log.index.size.max.bytes", intIn(4, anyInt), "10485760", nil, docInert},
		{"segment.jitter.ms", "log.roll.jitter.ms", longFrom(0), "0", nil, docInert},
		{"unclean.leader.election.enable", "unclean.leader.election.enable", boolean, "false", nil,
			`Has no effect: only "broker cluster recover" elects a leader without a majority.`},
	}
}()

// retiredConfigs were removed in Kafka 4. They are accepted, so that topics can be copied from Kafka
// 3, but described only if they are set.
var retiredConfigs = []topicConfig{
	{name: "message.downconversion.enable", values: boolean, doc: docInert},
	{name: "message.format.version", values: matching(kmsg.ConfigTypeString, `^[0-9]\.`, "a Kafka version"), doc: docInert},
	{name: topology.ConfigTimestampDiffMS, values: longFrom(0), doc: "The default of both timestamp limits."},
}

var knownConfigs = slices.Concat(topicConfigs, retiredConfigs, []topicConfig{keepKeyOrderConfig})

// topicConfigNamed treats an unknown name as a string without effect.
func topicConfigNamed(name string) (_ *topicConfig, known bool) {
	for i := range knownConfigs {
		if knownConfigs[i].name == name {
			return &knownConfigs[i], true
		}
	}
	return &topicConfig{name: name, values: anyText, doc: "Unknown to Skein, and without effect."}, false
}

const (
	remoteStorageConfig       = "remote.storage.enable"
	localRetentionMSConfig    = "local.retention.ms"
	localRetentionBytesConfig = "local.retention.bytes"
)

func isTiering(name string) bool {
	return name == remoteStorageConfig || name == localRetentionMSConfig || name == localRetentionBytesConfig
}

// override returns the topic's own value as it was written, or nil.
func (tc *topicConfig) override(c topology.TopicConfig) *string {
	text, stored := c.KafkaConfigs()[tc.name]
	if tc.field == nil {
		if !stored {
			return nil
		}
		return &text
	}
	value := tc.field.get(c)
	if value == nil && stored && isTiering(tc.name) && !strings.EqualFold(text, "true") {
		return &text // -2, or text that was stored without its setting, and so has no effect
	}
	// Stored text can be stale: it counts only if it spells the value of the field.
	if value != nil && stored && tc.field.normalize(text) == *value {
		return &text
	}
	return value
}

func (cfg *Config) defaultOf(tc *topicConfig) *string {
	defaults := cfg.TopicDefaults.Config()
	switch {
	case tc.name == topology.ConfigMinInSyncReplicas:
		return new(strconv.Itoa(topology.Majority(cfg.replicationFactor())))
	case tc.name == topology.ConfigMaxMessageBytes:
		return new(strconv.Itoa(topology.TopicConfig{}.MaxBatchBytes(*defaults.MaxRecordBytes)))
	}
	return cmp.Or(tc.override(defaults), &tc.fallback)
}

// configField connects a config to a topic setting.
type configField struct{ setting topology.Setting }

func settingField(name string) *configField {
	setting, _ := topology.FindTopicSetting(name)
	return &configField{setting}
}

// get returns the setting as Kafka spells it, or nil if c lacks it.
func (f *configField) get(c topology.TopicConfig) *string {
	switch value := f.setting.Value(c); value {
	case nil:
		return nil
	case string(topology.CleanupNone):
		return new("")
	default:
		return new(fmt.Sprint(value))
	}
}

// set adds a valid value to a patch. nil restores the default.
func (f *configField) set(p *topology.TopicPatch, text *string) {
	var value any
	if text != nil {
		value = f.parse(*text)
	}
	f.setting.Set(p, value)
}

// parse returns the setting's value for a valid text. A number becomes the nearest that the setting
// permits, because Kafka applications commonly use 0 and Long.MAX_VALUE.
func (f *configField) parse(text string) any {
	s := f.setting
	switch s.Kind {
	case topology.SwitchSetting:
		return strings.EqualFold(text, "true")
	case topology.KeywordSetting: // cleanup.policy is a list, which may be empty
		items := splitList(text)
		slices.Sort(items)
		return cmp.Or(strings.Join(slices.Compact(items), ","), string(topology.CleanupNone))
	}
	n, _ := strconv.ParseInt(text, 10, 64)
	switch {
	case n == -2 && isTiering(s.KafkaName): // the default
		return nil
	case n < 0:
		return int64(-1)
	}
	return min(max(n, s.Min), s.Max)
}

// normalize returns what get reports after text was set.
func (f *configField) normalize(text string) string {
	var p topology.TopicPatch
	f.set(&p, &text)
	return *cmp.Or(f.get(p.Apply(topology.TopicConfig{})), new(""))
}

// valueType is the set of values that a config accepts.
type valueType struct {
	kind    kmsg.ConfigType
	allows  func(string) bool
	allowed string // completes "must be"
}

var (
	anyText     = valueType{kind: kmsg.ConfigTypeString, allows: func(string) bool { return true }}
	boolean     = matching(kmsg.ConfigTypeBoolean, "^(?i:true|false)$", "true or false")
	gzipLevel   = matching(kmsg.ConfigTypeInt, `^(-1|\+?0*[1-9])$`, "-1, or 1 to 9")
	policyList  = matching(kmsg.ConfigTypeList, `^((compact|delete)(\s*,\s*(compact|delete))*)?$`, "a list of compact or delete")
	replicaList = matching(kmsg.ConfigTypeList, `^(\*|(\d+:\d+)?(\s*,\s*(\d+:\d+)?)*)$`, "* or a list of PARTITION:BROKER")
	ratio       = valueType{kmsg.ConfigTypeDouble, func(text string) bool {
		f, err := strconv.ParseFloat(text, 64)
		return err == nil && f >= 0 && f <= 1
	}, "a number from 0 to 1"}
)

func matching(kind kmsg.ConfigType, pattern, allowed string) valueType {
	return valueType{kind, regexp.MustCompile(pattern).MatchString, allowed}
}

func oneOf(choices ...string) valueType {
	return valueType{kmsg.ConfigTypeString, func(text string) bool { return slices.Contains(choices, text) }, "one of " + strings.Join(choices, ", ")}
}

func splitList(text string) (items []string) {
	if text == "" {
		return nil
	}
	for item := range strings.SplitSeq(text, ",") {
		items = append(items, strings.TrimSpace(item))
	}
	return items
}

func intIn(low, high int64) valueType {
	return valueType{kmsg.ConfigTypeInt, func(text string) bool {
		n, err := strconv.ParseInt(text, 10, 64)
		return err == nil && n >= low && n <= high
	}, fmt.Sprintf("an integer from %d to %d", low, high)}
}

func longFrom(low int64) valueType {
	t := intIn(low, math.MaxInt64)
	t.kind = kmsg.ConfigTypeLong
	return t
}
