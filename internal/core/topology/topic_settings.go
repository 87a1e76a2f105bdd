package topology

import "math"

// A Setting declares a topic setting. The API, the CLI, topic files, the console and
// docs/reference/settings.md derive from it. The Kafka listener adds Kafka's own ranges and texts.
type Setting struct {
	Name      string // in JSON
	Flag      string
	FileName  string // a duration's other name, under which its value needs a unit
	KafkaName string

	field     string // of TopicConfig and TopicPatch
	Kind      SettingKind
	Min, Max  int64    // of a duration or size
	Unlimited bool     // -1 is also valid, and means no limit
	Keywords  []string // the values of a KeywordSetting
	Unset     string   // what applies without a value, if brokers may have no default

	Help        string // for the flag: a description, a colon and examples
	Label, Hint string // for the console
}

// A SettingKind is the type of a setting's value.
type SettingKind int

const (
	DurationSetting SettingKind = iota // in milliseconds
	SizeSetting                        // in bytes
	SwitchSetting
	KeywordSetting
)

var topicSettings = []Setting{{
	Name: "retentionMs", Flag: "retention", FileName: "retention", KafkaName: "retention.ms",
	field: "RetentionMS", Kind: DurationSetting, Min: 1, Max: MaxSettingMS, Unlimited: true,
	Help:  "delete records older than this: 12h, 7d, 1y, none",
	Label: "Retention time", Hint: "For example 12h, 7d or unlimited.",
}, {
	Name: "retentionBytes", Flag: "retention-bytes", KafkaName: "retention.bytes",
	field: "RetentionBytes", Kind: SizeSetting, Min: 1, Max: math.MaxInt64, Unlimited: true,
	Help:  "size per partition above which the oldest segments are deleted: 10GiB, none",
	Label: "Retention size", Hint: "Per partition, for example 10GiB.",
}, {
	Name: "maxRecordBytes", Flag: "max-record-bytes", KafkaName: ConfigMaxMessageBytes,
	field: "MaxRecordBytes", Kind: SizeSetting, Min: 1, Max: math.MaxInt32, // CheckTopicChange lowers Max
	Help:  "maximum record size, including key and headers: 1MiB",
	Label: "Maximum record size", Hint: "Key, value and headers together.",
}, {
	Name: "segmentBytes", Flag: "segment-bytes", KafkaName: "segment.bytes",
	field: "SegmentBytes", Kind: SizeSetting, Min: MinSegmentBytes, Max: MaxSegmentBytes,
	Help:  "roll a segment at this size: 128MiB",
	Label: "Segment size", Hint: "A segment file rolls at this size.",
}, {
	Name: "segmentMs", Flag: "segment-age", FileName: "segmentAge", KafkaName: "segment.ms",
	field: "SegmentMS", Kind: DurationSetting, Min: MinSegmentMS, Max: MaxSettingMS,
	Help:  "roll a segment at this age: 24h",
	Label: "Segment age", Hint: "A segment file rolls at this age.",
}, {
	Name: "partitioner", Flag: "partitioner", KafkaName: "partitioner",
	field: "Partitioner", Kind: KeywordSetting,
	Keywords: []string{string(PartitionerRing), string(PartitionerMurmur2), string(PartitionerCRC32), string(PartitionerFNV1a)},
	Help:     "hash of keys, fixed at creation: ring, murmur2, crc32, fnv1a",
	Label:    "Partitioner", Hint: "Fixed at creation. Kafka's Java client uses murmur2.",
}, {
	Name: "cleanupPolicy", Flag: "cleanup-policy", KafkaName: "cleanup.policy",
	field: "CleanupPolicy", Kind: KeywordSetting,
	Keywords: []string{string(CleanupDelete), string(CleanupCompact), string(CleanupCompactDelete), string(CleanupNone)},
	Help:     `how old records are discarded: delete, compact, "compact,delete", none`,
	Label:    "Cleanup policy", Hint: "Compaction keeps the last record of each key.",
}, {
	Name: "deleteRetentionMs", Flag: "delete-retention", FileName: "deleteRetention", KafkaName: "delete.retention.ms",
	field: "DeleteRetentionMS", Kind: DurationSetting, Max: MaxSettingMS,
	Help:  "how long compaction keeps a tombstone: 24h",
	Label: "Tombstone retention", Hint: "How long compaction keeps a deletion.",
}, {
	Name: "minCompactionLagMs", Flag: "compaction-lag", FileName: "compactionLag", KafkaName: "min.compaction.lag.ms",
	field: "MinCompactionLagMS", Kind: DurationSetting, Max: MaxSettingMS,
	Help:  "minimum age of a record before it is compacted: 1h",
	Label: "Minimum compaction lag", Hint: "Younger records are not compacted.",
}, {
	Name: "timestampType", Flag: "timestamp-type", KafkaName: "message.timestamp.type",
	field: "TimestampType", Kind: KeywordSetting,
	Keywords: []string{string(CreateTime), string(LogAppendTime)},
	Help:     "source of record timestamps: CreateTime, LogAppendTime",
	Label:    "Timestamp type", Hint: "The producer's time or the broker's.",
}, {
	Name: "remoteStorage", Flag: "remote-storage", KafkaName: "remote.storage.enable",
	field: "RemoteStorage", Kind: SwitchSetting, Unset: "false",
	Help:  "let archived records leave the disks: true, false",
	Label: "Tiered storage", Hint: "Archived records may leave the disks. Needs archive-url.",
}, {
	Name: "localRetentionMs", Flag: "local-retention", FileName: "localRetention", KafkaName: "local.retention.ms",
	field: "LocalRetentionMS", Kind: DurationSetting, Min: 1, Max: MaxSettingMS, Unlimited: true, Unset: "as retention time",
	Help:  "with remote storage, keep records on the disks this long: 6h, none",
	Label: "Local retention time", Hint: "With tiered storage, older records leave the disks.",
}, {
	Name: "localRetentionBytes", Flag: "local-retention-bytes", KafkaName: "local.retention.bytes",
	field: "LocalRetentionBytes", Kind: SizeSetting, Min: 1, Max: math.MaxInt64, Unlimited: true, Unset: "as retention size",
	Help:  "with remote storage, keep this much per partition on the disks: 1GiB, none",
	Label: "Local retention size", Hint: "With tiered storage, the size on disk per partition.",
}, {
	Name: "retainUnsettled", Flag: "retain-unsettled",
	field: "RetainUnsettled", Kind: SwitchSetting, Unset: "by age, while a queue reads it",
	Help:  "keep unfinished jobs also without a queue, for SQS and beyond the size limit, or let them expire: true, false",
	Label: "Keep unsettled jobs", Hint: "True also covers SQS, the size limit and a topic without a queue. False lets jobs expire.",
}, {
	Name: "keepKeyOrder", Flag: "keep-key-order", KafkaName: KeepKeyOrderConfig,
	field: "KeepKeyOrder", Kind: SwitchSetting, Unset: "true once partitions are added",
	Help:  "keep each key in order when partitions are added: true, false",
	Label: "Keep key order", Hint: "False lets a key's new records overtake its older ones when partitions are added.",
}}
