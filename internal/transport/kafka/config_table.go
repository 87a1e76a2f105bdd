package kafka

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicDefaults are the broker's settings for new topics.
type TopicDefaults struct {
	Partitions func() int
	Config     topology.TopicConfig // with all of Skein's own settings
	AutoCreate bool
}

// topicConfig maps one Kafka topic config to Skein.
type topicConfig struct {
	name    string
	synonym string // the broker config that holds the default, if any
	kind    kmsg.ConfigType
	// get returns the value in a config, or nil.
	get func(topology.TopicConfig) *string
	// set validates a value and adds it to a patch. A nil value restores the default.
	set func(p *topology.TopicPatch, value *string) error
	// fallback is the default of a config that has no effect.
	fallback string
}

const (
	partitionerConfig = "partitioner"
	minInSyncConfig   = "min.insync.replicas"
	maxLong           = "9223372036854775807"
	maxConfigBytes    = 256 // of a value that has no effect
)

// topicConfigs lists Skein's settings first, and then Kafka's other topic configs.
var topicConfigs = func() []topicConfig {
	type (
		config = topology.TopicConfig
		patch  = topology.TopicPatch
		long   = topology.Change[int64]
	)
	return []topicConfig{
		keywordConfig("cleanup.policy", "log.cleanup.policy", "cleanupPolicy", kmsg.ConfigTypeList,
			func(c config) *topology.CleanupPolicy { return c.CleanupPolicy },
			func(p *patch) *topology.Change[topology.CleanupPolicy] { return &p.CleanupPolicy }),
		keywordConfig("message.timestamp.type", "log.message.timestamp.type", "timestampType", kmsg.ConfigTypeString,
			func(c config) *topology.TimestampType { return c.TimestampType },
			func(p *patch) *topology.Change[topology.TimestampType] { return &p.TimestampType }),
		keywordConfig(partitionerConfig, "", "partitioner", kmsg.ConfigTypeString,
			func(c config) *topology.Partitioner { return c.Partitioner },
			func(p *patch) *topology.Change[topology.Partitioner] { return &p.Partitioner }),
		numberConfig("retention.ms", "log.retention.ms", kmsg.ConfigTypeLong, 1, topology.MaxSettingMS,
			func(c config) *int64 { return c.RetentionMS }, func(p *patch) *long { return &p.RetentionMS }),
		numberConfig("retention.bytes", "log.retention.bytes", kmsg.ConfigTypeLong, 1, math.MaxInt64,
			func(c config) *int64 { return c.RetentionBytes }, func(p *patch) *long { return &p.RetentionBytes }),
		numberConfig("max.message.bytes", "message.max.bytes", kmsg.ConfigTypeInt, 1, math.MaxInt32,
			func(c config) *int { return c.MaxRecordBytes }, func(p *patch) *topology.Change[int] { return &p.MaxRecordBytes }),
		numberConfig("segment.bytes", "log.segment.bytes", kmsg.ConfigTypeInt, topology.MinSegmentBytes, topology.MaxSegmentBytes,
			func(c config) *int64 { return c.SegmentBytes }, func(p *patch) *long { return &p.SegmentBytes }),
		numberConfig("segment.ms", "log.roll.ms", kmsg.ConfigTypeLong, topology.MinSegmentMS, topology.MaxSettingMS,
			func(c config) *int64 { return c.SegmentMS }, func(p *patch) *long { return &p.SegmentMS }),
		numberConfig("delete.retention.ms", "log.cleaner.delete.retention.ms", kmsg.ConfigTypeLong, 0, topology.MaxSettingMS,
			func(c config) *int64 { return c.DeleteRetentionMS }, func(p *patch) *long { return &p.DeleteRetentionMS }),
		numberConfig("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", kmsg.ConfigTypeLong, 0, topology.MaxSettingMS,
			func(c config) *int64 { return c.MinCompactionLagMS }, func(p *patch) *long { return &p.MinCompactionLagMS }),

		inertConfig("compression.type", "compression.type", kmsg.ConfigTypeString, "producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"),
		inertConfig("compression.gzip.level", "compression.gzip.level", kmsg.ConfigTypeInt, "-1"),
		inertConfig("compression.lz4.level", "compression.lz4.level", kmsg.ConfigTypeInt, "9"),
		inertConfig("compression.zstd.level", "compression.zstd.level", kmsg.ConfigTypeInt, "3"),
		inertConfig("file.delete.delay.ms", "log.segment.delete.delay.ms", kmsg.ConfigTypeLong, "60000"),
		inertConfig("flush.messages", "log.flush.interval.messages", kmsg.ConfigTypeLong, maxLong),
		inertConfig("flush.ms", "log.flush.interval.ms", kmsg.ConfigTypeLong, maxLong),
		inertConfig("follower.replication.throttled.replicas", "", kmsg.ConfigTypeList, ""),
		inertConfig("index.interval.bytes", "log.index.interval.bytes", kmsg.ConfigTypeInt, "4096"),
		inertConfig("leader.replication.throttled.replicas", "", kmsg.ConfigTypeList, ""),
		inertConfig("local.retention.bytes", "log.local.retention.bytes", kmsg.ConfigTypeLong, "-2"),
		inertConfig("local.retention.ms", "log.local.retention.ms", kmsg.ConfigTypeLong, "-2"),
		inertConfig("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", kmsg.ConfigTypeLong, maxLong),
		inertConfig("message.downconversion.enable", "", kmsg.ConfigTypeBoolean, "true"),
		inertConfig("message.format.version", "", kmsg.ConfigTypeString, "3.0-IV1"),
		inertConfig("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", kmsg.ConfigTypeLong, maxLong),
		inertConfig("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", kmsg.ConfigTypeLong, maxLong),
		inertConfig("message.timestamp.difference.max.ms", "", kmsg.ConfigTypeLong, maxLong),
		inertConfig("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio", kmsg.ConfigTypeDouble, "0.5"),
		inertConfig(minInSyncConfig, minInSyncConfig, kmsg.ConfigTypeInt, ""), // see defaultOf
		inertConfig("preallocate", "log.preallocate", kmsg.ConfigTypeBoolean, "false"),
		inertConfig("remote.log.copy.disable", "", kmsg.ConfigTypeBoolean, "false"),
		inertConfig("remote.log.delete.on.disable", "", kmsg.ConfigTypeBoolean, "false"),
		inertConfig("remote.storage.enable", "", kmsg.ConfigTypeBoolean, "false"),
		inertConfig("segment.index.bytes", "log.index.size.max.bytes", kmsg.ConfigTypeInt, "10485760"),
		inertConfig("segment.jitter.ms", "log.roll.jitter.ms", kmsg.ConfigTypeLong, "0"),
		inertConfig("unclean.leader.election.enable", "unclean.leader.election.enable", kmsg.ConfigTypeBoolean, "false"),
	}
}()

func topicConfigNamed(name string) (*topicConfig, error) {
	i := slices.IndexFunc(topicConfigs, func(c topicConfig) bool { return c.name == name })
	if i < 0 {
		return nil, core.Invalid("config: unknown topic config %.100q", name)
	}
	return &topicConfigs[i], nil
}

func (cfg *Config) defaultOf(tc *topicConfig) *string {
	if tc.name == minInSyncConfig {
		return new(strconv.Itoa(cfg.replicationFactor()/2 + 1))
	}
	return cmp.Or(tc.get(cfg.TopicDefaults.Config), &tc.fallback)
}

// settingConfig completes tc for a field of topology.TopicConfig.
func settingConfig[T any](tc topicConfig, get func(topology.TopicConfig) *T, at func(*topology.TopicPatch) *topology.Change[T], parse func(string) (T, error)) topicConfig {
	tc.get = func(c topology.TopicConfig) *string {
		if v := get(c); v != nil {
			return new(fmt.Sprint(*v))
		}
		return nil
	}
	tc.set = func(p *topology.TopicPatch, value *string) error {
		if at(p).Set = true; value == nil {
			return nil
		}
		v, err := parse(*value)
		at(p).Value = &v
		return err
	}
	return tc
}

func keywordConfig[T ~string](name, synonym, setting string, kind kmsg.ConfigType, get func(topology.TopicConfig) *T, at func(*topology.TopicPatch) *topology.Change[T]) topicConfig {
	return settingConfig(topicConfig{name: name, synonym: synonym, kind: kind}, get, at, func(text string) (T, error) {
		keyword, err := topology.ParseSettingKeyword(setting, text)
		return T(keyword), err
	})
}

// numberConfig clamps non-negative values to [low, high], because Kafka applications commonly use 0
// and Long.MAX_VALUE. The catalog validates negative ones.
func numberConfig[T int | int64](name, synonym string, kind kmsg.ConfigType, low, high int64, get func(topology.TopicConfig) *T, at func(*topology.TopicPatch) *topology.Change[T]) topicConfig {
	return settingConfig(topicConfig{name: name, synonym: synonym, kind: kind}, get, at, func(text string) (T, error) {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("%.40q is not an integer", text)
		}
		if n >= 0 {
			n = min(max(n, low), high)
		}
		return T(n), nil
	})
}

// inertConfig is stored and reported back, but has no effect. If others are given, the value must
// be one of them or the fallback.
func inertConfig(name, synonym string, kind kmsg.ConfigType, fallback string, others ...string) topicConfig {
	return topicConfig{
		name: name, synonym: synonym, kind: kind, fallback: fallback,
		get: func(c topology.TopicConfig) *string {
			if value, ok := c.KafkaConfigs()[name]; ok {
				return &value
			}
			return nil
		},
		set: func(p *topology.TopicPatch, value *string) error {
			switch {
			case value == nil:
			case len(*value) > maxConfigBytes:
				return fmt.Errorf("the value has %d bytes; the limit is %d", len(*value), maxConfigBytes)
			case !hasType(*value, kind):
				return fmt.Errorf("%.40q is not of type %s", *value, kind)
			case len(others) > 0 && *value != fallback && !slices.Contains(others, *value):
				return fmt.Errorf("%.40q is not one of %s, %s", *value, fallback, strings.Join(others, ", "))
			}
			if p.Kafka == nil {
				p.Kafka = map[string]*string{}
			}
			p.Kafka[name] = value
			return nil
		},
	}
}

func hasType(value string, kind kmsg.ConfigType) bool {
	var err error
	switch kind {
	case kmsg.ConfigTypeBoolean:
		return strings.EqualFold(value, "true") || strings.EqualFold(value, "false")
	case kmsg.ConfigTypeInt:
		_, err = strconv.ParseInt(value, 10, 32)
	case kmsg.ConfigTypeLong:
		_, err = strconv.ParseInt(value, 10, 64)
	case kmsg.ConfigTypeDouble:
		_, err = strconv.ParseFloat(value, 64)
	}
	return err == nil && utf8.ValidString(value)
}

// configChanges builds a patch from the configs of a request. It keeps the first error.
type configChanges struct {
	patch topology.TopicPatch
	names []string
	err   error
}

// set changes a config. A nil value restores its default.
func (ch *configChanges) set(name string, value *string) {
	tc, err := topicConfigNamed(name)
	if slices.Contains(ch.names, name) {
		err = withCode(kerr.InvalidRequest, fmt.Errorf("config %s is set twice", name))
	}
	if ch.err = cmp.Or(ch.err, err); ch.err != nil {
		return
	}
	ch.names = append(ch.names, name)
	if value != nil {
		value = new(strings.TrimSpace(*value))
	}
	if err := tc.set(&ch.patch, value); err != nil {
		ch.err = core.Invalid("config %s: %w", name, err)
	}
}
