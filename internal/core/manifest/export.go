package manifest

import (
	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ExportLevel is the lowest feature level of a cluster at either end of a link that copies metadata. It is
// below topology.BaseLevel, because a cluster of the previous release may still run at it.
const ExportLevel topology.FeatureLevel = 8

// ExportPart is a kind of metadata that a link reads from a Skein source (M15). A link requests each part
// on its own, so that one which is slow or denied delays no other.
type ExportPart string

// The parts, and the fields of a Bucket that they fill.
const (
	ExportTopics ExportPart = "topics" // Revisions
	ExportGroups ExportPart = "groups" // Groups
	ExportJobs   ExportPart = "jobs"   // Topics, Queues and Schedules
)

// ExportBuckets is the number of buckets into which a part is divided, by the hashes of its items' names.
const ExportBuckets = 256

// ExportRequest asks for the buckets of a part that the link does not have.
type ExportRequest struct {
	Part ExportPart `json:"part"`
	// Topics and Groups narrow the export. An empty list selects all that the caller may see.
	Topics []string `json:"topics,omitempty"`
	Groups []string `json:"groups,omitempty"`
	// Have has the digests of the link's buckets, by index. It omits those that are empty.
	Have map[int]string `json:"have,omitempty"`
	From int            `json:"from,omitempty"` // the Next of the previous page
}

// Export is a page of the buckets that differ from the link's, from ExportRequest.From up to Next.
type Export struct {
	Level   topology.FeatureLevel `json:"level"`
	Buckets []Bucket              `json:"buckets,omitempty"`
	Next    int                   `json:"next"` // ExportBuckets on the last page
	// Coverage is a digest of the Topics of all buckets. Pages fit together only if they have the same.
	Coverage string `json:"coverage,omitempty"`
	// Withheld counts the groups that use a selected topic, and that the caller may not describe.
	Withheld int `json:"withheld,omitempty"`
}

// Bucket has all items of a part whose names have one hash.
type Bucket struct {
	Index  int    `json:"index"`
	Digest string `json:"digest,omitempty"` // empty if the bucket is

	// Revisions has a value for each topic that changes with its configs.
	Revisions map[string]string `json:"revisions,omitempty"`

	Groups []GroupOffsets `json:"groups,omitempty"`

	Topics    map[string]uuid.UUID `json:"topics,omitempty"` // as in Jobs
	Queues    []Queue              `json:"queues,omitempty"`
	Schedules []core.Schedule      `json:"schedules,omitempty"`
}

// GroupOffsets is a consumer group in a compact encoding.
type GroupOffsets struct {
	Name   string         `json:"name"`
	Active bool           `json:"active,omitempty"` // it has members; an Export does not say
	Topics []TopicOffsets `json:"topics,omitempty"`
	// Settings are nil for a Kafka group, and for one that has the defaults.
	Settings *topology.GroupSettings `json:"settings,omitempty"`
}

// TopicOffsets is the committed offsets of a group in one topic. A subscribed topic may have none.
type TopicOffsets struct {
	Topic   string     `json:"topic"`
	Offsets [][2]int64 `json:"offsets,omitempty"` // pairs of a partition and its offset
	Retries int        `json:"retries,omitempty"` // records that await redelivery
	// Pending lists those records. It is incomplete if it has fewer than Retries.
	Pending []PendingRetry `json:"pending,omitempty"`
	// Consumed means that one of the offsets was set here, and not by a link or a restore. An Export does not say.
	Consumed bool `json:"consumed,omitempty"`
}

// PendingRetry is an unsettled Retry with its partition.
type PendingRetry struct {
	Partition topology.Partition `json:"partition"`
	Retry
}
