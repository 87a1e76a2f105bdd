package core

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Metadata describes topics and the cluster as this broker knows them.
type Metadata interface {
	// ListTopics returns all topics, sorted by name, without their partitions.
	ListTopics(ctx context.Context, c Caller) ([]TopicInfo, error)
	// DescribeTopic returns a topic with its partitions.
	DescribeTopic(ctx context.Context, c Caller, name string) (TopicInfo, error)
	// EnsureTopic is like DescribeTopic, but creates a missing topic if auto-creation is enabled.
	EnsureTopic(ctx context.Context, c Caller, name string) (TopicInfo, error)
	// DescribeCluster merges the status of all reachable brokers.
	DescribeCluster(ctx context.Context, c Caller) (ClusterInfo, error)
	// Generations returns the latest generations that contained a token, oldest first. A nil token
	// selects the whole ring.
	Generations(ctx context.Context, c Caller, at *token.Token) ([]topology.Generation, error)
}

// TopicInfo is a topic and its settings after defaults are applied.
type TopicInfo struct {
	topology.Topic
	EffectiveConfig topology.TopicConfig `json:"effectiveConfig"`
	Logs            []PartitionInfo      `json:"logs,omitempty"`

	// RecordsToDelete is set by ValidateUpdateTopic if all leaders responded. It counts the offsets
	// that are outside the retention limits in EffectiveConfig.
	RecordsToDelete *int64 `json:"recordsToDelete,omitempty"`
	// Expired divides RecordsToDelete by partition. It omits the partitions that have none.
	Expired []ExpiredRecords `json:"expired,omitempty"`

	// Kept is set after a declaration. It names the settings that stay, because the declared ones keep fewer records.
	Kept []string `json:"kept,omitempty"`

	// ProduceWarning is set by DescribeTopic if a broker has reported one recently.
	ProduceWarning *ProduceWarning `json:"produceWarning,omitempty"`
}

// ExpiredRecords counts the oldest records of a partition, which are outside the retention limits.
type ExpiredRecords struct {
	Partition topology.Partition `json:"partition"`
	Records   int64              `json:"records"`
	// BySize is how many of them exceed the size limit, which waits for no queue without retainUnsettled.
	BySize int64 `json:"bySize"`
}

// ProduceWarning says that a request was rejected, or probably not stored as its sender meant.
type ProduceWarning struct {
	Text   string           `json:"text"`
	Time   time.Time        `json:"time"`
	Broker topology.Ordinal `json:"broker"` // which received the request, and logged its sender
}

// RecordsIn returns the number of records in one of t.Logs, including those that compaction has removed.
func (t TopicInfo) RecordsIn(l PartitionInfo) int64 {
	return t.MarginsOf(l.Partition).Count(l.Start, l.HighWatermark)
}

// PartitionInfo describes a log that stores the offsets [Start, End). Readers see those below
// HighWatermark and StableOffset.
type PartitionInfo struct {
	Partition     topology.Partition    `json:"partition"`
	Token         int64                 `json:"token,string"`
	Leader        *topology.Ordinal     `json:"leader"`     // nil if unknown
	Generation    *topology.Version     `json:"generation"` // leader epoch; nil if Leader is
	Start         topology.Offset       `json:"start"`
	End           topology.Offset       `json:"end"`
	HighWatermark topology.Offset       `json:"highWatermark"`
	Bytes         int64                 `json:"bytes"`
	Segments      int                   `json:"segments"`
	Oldest        time.Time             `json:"oldest,omitzero"` // append times
	Newest        time.Time             `json:"newest,omitzero"`
	Damaged       []topology.OffsetSpan `json:"damaged,omitempty"`

	// StableOffset is the first offset of the oldest open transaction, if there is one.
	StableOffset *topology.Offset `json:"stableOffset,omitempty"`
	// Repairing means that this broker is a replica that has yet to copy the partition's last
	// records. The offsets are then the leader's, or at least those of the last decision.
	Repairing bool `json:"repairing,omitempty"`
	// EndUnknown means that the offsets are lower bounds, because this broker lacks records and the
	// leader did not respond.
	EndUnknown bool `json:"endUnknown,omitempty"`
	// SizeUnknown means that Bytes, Segments, Oldest and Newest do not describe the partition. This
	// broker has no complete copy, and the leader did not report one.
	SizeUnknown bool `json:"sizeUnknown,omitempty"`
}

// ClusterInfo is one broker's view of the cluster.
type ClusterInfo struct {
	ClusterID     uuid.UUID               `json:"clusterId"`
	Size          int                     `json:"size"`
	Epoch         int64                   `json:"epoch"`
	Brokers       []topology.BrokerStatus `json:"brokers"`         // by ordinal
	Waits         string                  `json:"waits,omitempty"` // the brokers that genesis waits for (O11)
	Ranges        []topology.RangeStatus  `json:"ranges"`          // by start token
	Generations   []topology.Generation   `json:"generations"`     // the latest, oldest first
	Storage       StorageInfo             `json:"storage"`
	FeatureLevels topology.FeatureLevels  `json:"featureLevels,omitzero"`
}

// StorageInfo describes the disk of the responding broker. Sizes are in bytes.
type StorageInfo struct {
	Dir     string `json:"dir"`
	Bytes   int64  `json:"bytes"` // in segments
	Total   int64  `json:"total"` // of the file system
	Free    int64  `json:"free"`
	Reserve int64  `json:"reserve"` // free space that producers may not use
	Full    bool   `json:"full"`    // writes are rejected
	Flush   string `json:"flush"`
}
