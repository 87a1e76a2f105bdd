package topology

import (
	"cmp"
	"errors"
	"fmt"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
)

// TopicState tells whether a topic lives. A deleted topic stays as a record, so that a broker that slept through the
// deletion learns of it (T3).
type TopicState string

const (
	TopicActive  TopicState = "active"
	TopicDeleted TopicState = "deleted"
)

// TopicConfig are the settings of one topic. A nil field means the broker's default.
type TopicConfig struct {
	RetentionMS    *int64 `json:"retentionMs,omitempty" yaml:"retentionMs,omitempty"`       // records older than this by append time go; -1 keeps them
	RetentionBytes *int64 `json:"retentionBytes,omitempty" yaml:"retentionBytes,omitempty"` // bytes kept per partition; -1 is no bound
	MaxRecordBytes *int   `json:"maxRecordBytes,omitempty" yaml:"maxRecordBytes,omitempty"` // largest key+value+headers of a record
	SegmentBytes   *int64 `json:"segmentBytes,omitempty" yaml:"segmentBytes,omitempty"`     // a segment file rolls at this size
	SegmentMS      *int64 `json:"segmentMs,omitempty" yaml:"segmentMs,omitempty"`           // and at this age

	Partitioner        *Partitioner   `json:"partitioner,omitempty" yaml:"partitioner,omitempty"` // fixed at creation
	CleanupPolicy      *CleanupPolicy `json:"cleanupPolicy,omitempty" yaml:"cleanupPolicy,omitempty"`
	DeleteRetentionMS  *int64         `json:"deleteRetentionMs,omitempty" yaml:"deleteRetentionMs,omitempty"`   // how long compaction keeps a tombstone
	MinCompactionLagMS *int64         `json:"minCompactionLagMs,omitempty" yaml:"minCompactionLagMs,omitempty"` // younger records are not compacted
	TimestampType      *TimestampType `json:"timestampType,omitempty" yaml:"timestampType,omitempty"`

	// These are the settings of tiering (A3, A4). The local limits apply only with RemoteStorage.

	RemoteStorage       *bool  `json:"remoteStorage,omitempty" yaml:"remoteStorage,omitempty"`             // archived records may leave the disks
	LocalRetentionMS    *int64 `json:"localRetentionMs,omitempty" yaml:"localRetentionMs,omitempty"`       // older records do; -1 keeps them
	LocalRetentionBytes *int64 `json:"localRetentionBytes,omitempty" yaml:"localRetentionBytes,omitempty"` // bytes kept on disk per partition; -1 is no bound

	// RetainUnsettled says whether retention waits for the topic's work queues (Q10). See WaitsFor.
	RetainUnsettled *bool `json:"retainUnsettled,omitempty" yaml:"retainUnsettled,omitempty"`

	// KeepKeyOrder keeps the order of each key when partitions are added (T7). A growth turns it on
	// unless it is false.
	KeepKeyOrder *bool `json:"keepKeyOrder,omitempty" yaml:"keepKeyOrder,omitempty"`

	// Kafka holds Kafka topic configs as a client wrote them: those without a field above (see Rules),
	// and those whose field would read back differently. The map is immutable; the pointer keeps
	// topics comparable.
	Kafka *map[string]string `json:"kafka,omitempty" yaml:"-"`
}

// KafkaConfigs returns the map of c.Kafka, or nil.
func (c TopicConfig) KafkaConfigs() map[string]string {
	if c.Kafka == nil {
		return nil
	}
	return *c.Kafka
}

// CleanupPolicy selects how a topic discards old records.
type CleanupPolicy string

const (
	CleanupDelete        CleanupPolicy = "delete"
	CleanupCompact       CleanupPolicy = "compact"
	CleanupCompactDelete CleanupPolicy = "compact,delete"
	CleanupNone          CleanupPolicy = "none" // keeps all records
)

// Compacts reports whether the topic keeps only the latest record of each key.
func (c TopicConfig) Compacts() bool {
	return c.CleanupPolicy != nil && (*c.CleanupPolicy == CleanupCompact || *c.CleanupPolicy == CleanupCompactDelete)
}

// Deletes reports whether RetentionMS and RetentionBytes apply.
func (c TopicConfig) Deletes() bool {
	return c.CleanupPolicy == nil || *c.CleanupPolicy == CleanupDelete || *c.CleanupPolicy == CleanupCompactDelete
}

// Tiered reports whether archived records may leave the disks. Compaction needs all of them there.
func (c TopicConfig) Tiered() bool {
	return c.RemoteStorage != nil && *c.RemoteStorage && !c.Compacts()
}

// RetainsUnsettled reports whether no limit deletes a record until every queue has settled it. A topic
// without a queue then keeps everything.
func (c TopicConfig) RetainsUnsettled() bool { return c.RetainUnsettled != nil && *c.RetainUnsettled }

// ExpiresUnsettled reports whether retention waits for no queue.
func (c TopicConfig) ExpiresUnsettled() bool { return c.RetainUnsettled != nil && !*c.RetainUnsettled }

// WaitsFor reports whether the age limit spares the unsettled jobs of q. By default it does, unless q's
// protocol defines that its records expire.
func (c TopicConfig) WaitsFor(q *Queue) bool {
	if c.RetainUnsettled != nil {
		return *c.RetainUnsettled
	}
	return !q.Kafka && !q.SQS.CreatedQueue()
}

// TimestampType selects whether consumers see the producer's or the broker's timestamp.
type TimestampType string

const (
	CreateTime    TimestampType = "CreateTime"
	LogAppendTime TimestampType = "LogAppendTime"
)

// UsesAppendTime reports whether the append time replaces the producer's timestamps.
func (c TopicConfig) UsesAppendTime() bool {
	return c.TimestampType != nil && *c.TimestampType == LogAppendTime
}

// Topic is a record of the topics log (T1).
type Topic struct {
	Name       string      `json:"name"`
	ID         uuid.UUID   `json:"id"`
	Partitions int         `json:"partitions"`
	Config     TopicConfig `json:"config"`
	State      TopicState  `json:"state"`
	Created    time.Time   `json:"created"`
	Updated    time.Time   `json:"updated"`

	// InitialPartitions is the count at creation if partitions were added since, and otherwise 0.
	InitialPartitions int `json:"initialPartitions,omitempty"`
	// Growths may lack the earliest ones. Use GrowthHistory; the pointer keeps topics comparable.
	Growths *[]Growth `json:"growths,omitempty"`
	// FixedLayout is 0 if the layout equals the count at creation. Use Layout.
	FixedLayout Layout `json:"layout,omitempty"`
	// Creator is the principal whose limits the topic counts against. It is empty for anonymous
	// clients, and in a topic that was stored without it.
	Creator string `json:"creator,omitempty"`
	// KafkaLimits is set on every new topic, and has no effect. It must stay as it was stored, because
	// brokers compare their catalogs by a digest of this JSON.
	KafkaLimits bool `json:"kafkaLimits,omitempty"`
	// Import is set on a topic that a link or a restore created.
	Import TopicImport `json:"import,omitzero"`
	// ImportEnds has the offset up to which a link had mirrored each partition when it opened the topic.
	// An open topic may have been stored without it.
	ImportEnds *[]Offset `json:"importEnds,omitempty"`
	// Margins is indexed by partition. Use MarginsOf and AddMargins.
	Margins *[]Margins `json:"margins,omitempty"`
	// KeyOrder is nil unless Config.KeepKeyOrder is or was on. Use Boundaries, KeyWaits and IsGrowing.
	KeyOrder *KeyOrder `json:"keyOrder,omitempty"`
}

// Layout returns the placement of the topic's partitions and of their offset logs.
func (t Topic) Layout() Layout {
	return cmp.Or(t.FixedLayout, Layout(t.InitialPartitions), Layout(t.Partitions))
}

// Log is the log of one partition of t.
func (t Topic) Log(p Partition) LogID { return LogID{Topic: t.ID, Partition: p} }

// PartitionToken is the start token of a partition: the leader of the range that contains it leads the partition, and
// the client protocol names the partition by it.
func (t Topic) PartitionToken(p Partition) token.Token { return t.Layout().Token(p) }

// TopicsTopic is the internal topic whose records are the topics (T1), keyed by name.
var TopicsTopic = Topic{
	Name:       "__topics",
	ID:         uuid.MustParse("3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a01"),
	Partitions: 12,
	State:      TopicActive,
}

// DefaultPartitions is the partition count of a topic that names none, on a cluster of n brokers: 4 for each broker of
// the smallest 3·2^k that is at least n (docs/internals/design.md).
func DefaultPartitions(n int) int { return min(4*token.CeilSize(n), token.MaxSize) }

// ErrInvalid is in the chain of each error that refuses a name or a number; its text says what is allowed.
var ErrInvalid = errors.New("invalid")

// CheckName refuses what is no key, group or consumer id over text protocols: 1 to 255 bytes of UTF-8 without control
// characters. What names the thing in the error ("group").
func CheckName(what, name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w %s: empty; must be 1 to 255 bytes of UTF-8", ErrInvalid, what)
	case len(name) > 255:
		return fmt.Errorf("%w %s: %d bytes long; must be 1 to 255 bytes", ErrInvalid, what, len(name))
	case !utf8.ValidString(name):
		return fmt.Errorf("%w %s: not valid UTF-8", ErrInvalid, what)
	}
	for _, r := range name {
		if unicode.IsControl(r) {
			return fmt.Errorf("%w %s: contains the control character %U", ErrInvalid, what, r)
		}
	}
	return nil
}

// CheckPartitions rejects a partition count that is out of range.
func CheckPartitions(n int) error {
	if n < 1 || n > token.MaxSize {
		return fmt.Errorf("%w partitions: %d; must be 1 to %d", ErrInvalid, n, token.MaxSize)
	}
	return nil
}
