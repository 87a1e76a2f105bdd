package topology

import (
	"maps"
	"math"
	"slices"
	"strconv"
)

// Kafka topic configs that have no field in TopicConfig.
const (
	ConfigCompressionType      = "compression.type"
	ConfigMaxDecompressedBytes = "max.decompressed.message.bytes"
	ConfigTimestampBeforeMS    = "message.timestamp.before.max.ms"
	ConfigTimestampAfterMS     = "message.timestamp.after.max.ms"
	ConfigTimestampDiffMS      = "message.timestamp.difference.max.ms" // Kafka 3's limit for both directions
	ConfigMinInSyncReplicas    = "min.insync.replicas"
	ConfigMaxCompactionLagMS   = "max.compaction.lag.ms"
	ConfigMinDirtyRatio        = "min.cleanable.dirty.ratio"
)

// ConfigMaxMessageBytes is Kafka's name for TopicConfig.MaxRecordBytes.
const ConfigMaxMessageBytes = "max.message.bytes"

const (
	// DefaultTimestampAfterMS is how far ahead Kafka 4 lets a timestamp be by default.
	DefaultTimestampAfterMS = 3600000
	// batchOverhead is the offset and length of a batch, which Kafka adds to its default size limit.
	batchOverhead = 12
)

// CompressionTypes lists the values of compression.type other than the default, "producer".
var CompressionTypes = []string{"uncompressed", "gzip", "snappy", "lz4", "zstd"}

// MaxBatchBytes returns the limit on a batch from a Kafka client, as sent: compressed and with its
// header. maxRecordBytes is the broker's default. The result can be as large as math.MaxInt32.
func (c TopicConfig) MaxBatchBytes(maxRecordBytes int) int {
	if c.MaxRecordBytes != nil {
		return *c.MaxRecordBytes
	}
	return maxRecordBytes + batchOverhead
}

// TopicRules is a typed view of the Kafka configs that are in force for a topic. Its methods do not
// allocate. A stored value may never have been checked, so an invalid one counts as unset.
type TopicRules struct {
	appendTime bool
	values     map[string]string
}

// Rules returns the Kafka configs that are in force.
func (c TopicConfig) Rules() TopicRules {
	return TopicRules{appendTime: c.UsesAppendTime(), values: c.KafkaConfigs()}
}

func (r TopicRules) integer(name string, least, fallback int64) int64 {
	if text, ok := r.values[name]; ok {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && n >= least {
			return n
		}
	}
	return fallback
}

// CompressionType returns one of CompressionTypes, or "" to keep the producer's codec.
func (r TopicRules) CompressionType() string {
	if name := r.values[ConfigCompressionType]; slices.Contains(CompressionTypes, name) {
		return name
	}
	return ""
}

// MaxDecompressedRecordBytes returns the limit on one record of a compressed batch, or 0 for none.
// Kafka rejects a larger record with INVALID_RECORD.
func (r TopicRules) MaxDecompressedRecordBytes() int {
	return int(r.integer(ConfigMaxDecompressedBytes, 1, 0))
}

// TimestampRange returns the lowest and highest record timestamp that the topic accepts at the time
// now, all in milliseconds since the epoch. A record without a timestamp (-1) is always accepted.
// Kafka's default limit on future timestamps applies only to Kafka clients.
func (r TopicRules) TimestampRange(now int64, kafkaClient bool) (lowest, highest int64) {
	lowest, highest = math.MinInt64, math.MaxInt64
	if r.appendTime {
		return lowest, highest
	}
	after := int64(math.MaxInt64)
	if kafkaClient {
		after = DefaultTimestampAfterMS
	}
	before := r.integer(ConfigTimestampBeforeMS, 0, r.integer(ConfigTimestampDiffMS, 0, math.MaxInt64))
	after = r.integer(ConfigTimestampAfterMS, 0, r.integer(ConfigTimestampDiffMS, 0, after))
	if before < math.MaxInt64 {
		lowest = now - before
	}
	if after < math.MaxInt64-now {
		highest = now + after
	}
	return lowest, highest
}

// MinInSyncReplicas returns how many replicas must store a record before it is acknowledged, or 0 if
// the topic does not say. A majority is always needed, and never more replicas than a range has.
func (r TopicRules) MinInSyncReplicas() int { return int(r.integer(ConfigMinInSyncReplicas, 1, 0)) }

// MaxCompactionLagMS returns how long a record may stay uncompacted, or 0 for no limit.
func (r TopicRules) MaxCompactionLagMS() int64 {
	if ms := r.integer(ConfigMaxCompactionLagMS, 1, 0); ms <= MaxSettingMS {
		return ms
	}
	return 0
}

// MinDirtyRatio returns the uncompacted share of a log at which compaction starts, if the topic sets one.
func (r TopicRules) MinDirtyRatio() (float64, bool) {
	text, ok := r.values[ConfigMinDirtyRatio]
	if !ok {
		return 0, false
	}
	ratio, err := strconv.ParseFloat(text, 64)
	return ratio, err == nil && ratio >= 0 && ratio <= 1
}

// StoredRules lists the configs of c that TopicRules applies, as NAME=VALUE and sorted by name.
func (c TopicConfig) StoredRules() (list []string) {
	r := c.Rules()
	_, hasRatio := r.MinDirtyRatio()
	isValid := map[string]bool{
		ConfigCompressionType:      r.CompressionType() != "" || r.values[ConfigCompressionType] == "producer",
		ConfigMaxCompactionLagMS:   r.integer(ConfigMaxCompactionLagMS, 1, 0) > 0,
		ConfigMaxDecompressedBytes: r.MaxDecompressedRecordBytes() > 0,
		ConfigTimestampAfterMS:     r.integer(ConfigTimestampAfterMS, 0, -1) >= 0,
		ConfigTimestampBeforeMS:    r.integer(ConfigTimestampBeforeMS, 0, -1) >= 0,
		ConfigTimestampDiffMS:      r.integer(ConfigTimestampDiffMS, 0, -1) >= 0,
		ConfigMinDirtyRatio:        hasRatio,
		ConfigMinInSyncReplicas:    r.MinInSyncReplicas() > 0,
	}
	for _, name := range slices.Sorted(maps.Keys(r.values)) {
		if isValid[name] {
			list = append(list, name+"="+r.values[name])
		}
	}
	return list
}
