package topics

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Log reads and truncates the local copy of the topic log.
type Log interface {
	// Lost returns the end of the range at the given offset that no broker holds any more (P4).
	Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool)
	SetStart(log topology.LogID, start topology.Offset) error
	Info(log topology.LogID) data.LogInfo
	Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
}

// Appender writes to the partition of the topic log that begins at the token start. Append returns
// the first offset once the records are readable. After topology.ErrOutcomeUnknown they may have
// been written; after any other error they were not.
type Appender interface {
	Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// KV stores the view. localdb.DB implements it. Updates are atomic and become durable in order.
type KV interface {
	Get(key []byte) ([]byte, error) // nil, nil when absent
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// Peers calls other brokers.
type Peers interface {
	Live() []topology.Ordinal // the other brokers that appear to be up
	call.Transport
}

// Leadership describes the leader of the range that contains the token start.
type Leadership interface {
	// Lead returns the version under which this broker leads, or topology.ErrNotLeader or ErrUnavailable.
	Lead(start token.Token) (topology.Version, error)
	// Confirm returns nil if this broker still led the range at since, as confirmed by a quorum (P12).
	Confirm(ctx context.Context, start token.Token, since time.Time) error
	// Leader returns the leader, or topology.ErrUnavailable while there is none.
	Leader(start token.Token) (topology.Ordinal, error)
	// Begin returns the offset of log at which this broker's generation begins. complete reports
	// whether each earlier record is either on this broker or permanently lost.
	Begin(log topology.LogID, start token.Token) (begin topology.Offset, complete bool)
}

// Data is the state that the rest of the broker keeps for topics.
type Data interface {
	DropTopic(topic uuid.UUID) error
	Topics() []uuid.UUID // the IDs that have data
	// InUse returns the ids that state other than data refers to. Their tombstones stay (T6).
	InUse(ctx context.Context) (map[uuid.UUID]bool, error)
	// Forget drops what remains of deleted topics, before their tombstones expire.
	Forget(ids []uuid.UUID) error
}

// Defaults apply to the settings that a topic omits.
type Defaults struct {
	Config topology.TopicConfig // needs MaxRecordBytes, SegmentBytes and SegmentMS
	// Retention returns the cluster's RetentionMS and RetentionBytes, and whether records may be
	// deleted by them (T11).
	Retention func() (_ topology.TopicConfig, confirmed bool)
	// Partitioner is stored in new topics that name none; default murmur2. Unlike Config, it must never
	// apply to existing topics: one that was stored without a partitioner uses the ring.
	Partitioner topology.Partitioner
}

// Config configures a Catalogue. A field is required unless it has a default, or its comment allows
// the zero value.
type Config struct {
	Log        Log
	Appender   Appender
	KV         KV
	Data       Data
	Peers      Peers
	Leadership Leadership
	Defaults   Defaults
	// Partitions returns the partition count of a new topic that names none.
	Partitions func() int
	// Brokers returns the size of the cluster.
	Brokers func() int
	// CheckAutoCreate, if set, returns why Ensure must not create a name, as a topology.ErrUnknownTopic.
	CheckAutoCreate func(name string) error
	// PartitionsAdded, if set, is called once Lookup shows that a topic has grown. It must not block.
	PartitionsAdded func()

	// Authenticated gives each principal a share of MaxTopics and MaxPartitions.
	Authenticated bool
	// MaxPrincipalPartitions limits the partitions of one creator; 0 means its fair share.
	MaxPrincipalPartitions int

	// Archive means that the broker has an object store, which tiered topics need.
	Archive bool

	AutoCreate     bool          // Ensure creates topics
	MaxTopics      int           // live topics; default 20000
	MaxPartitions  int           // of all live topics; default 400000
	MaxRecordBytes int           // upper limit of the setting maxRecordBytes
	SnapshotAfter  int           // minimum records in a partition of the log before a snapshot; default 128
	AppendTimeout  time.Duration // for one change; default 15s
	SweepInterval  time.Duration // between snapshots and checks for late writes; default 30s
	HoldTimeout    time.Duration // how long a change waits for its name to have a leader; default 4s
	TellTimeout    time.Duration // for a broadcast, or a lookup by ID at one peer; default 300ms
	DigestInterval time.Duration // between digest comparisons; default 5s

	Age        func(time.Time) time.Duration // as retention measures it
	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

func (c *Config) setDefaults() error {
	if c.Log == nil || c.Appender == nil || c.KV == nil || c.Data == nil {
		return errors.New("topics: Log, Appender, KV and Data are required")
	}
	if c.Peers == nil || c.Leadership == nil {
		return errors.New("topics: Peers and Leadership are required")
	}
	c.Defaults.Partitioner = cmp.Or(c.Defaults.Partitioner, topology.PartitionerMurmur2)
	c.Defaults.Config = c.Defaults.Config.Over(topology.TopicConfig{
		Partitioner:        new(topology.PartitionerRing),
		CleanupPolicy:      new(topology.CleanupDelete),
		DeleteRetentionMS:  new((24 * time.Hour).Milliseconds()),
		MinCompactionLagMS: new(int64(0)),
		TimestampType:      new(topology.CreateTime),
	})
	c.MaxTopics = cmp.Or(max(c.MaxTopics, 0), 20000)
	c.MaxPartitions = cmp.Or(max(c.MaxPartitions, 0), 400000)
	c.SnapshotAfter = cmp.Or(max(c.SnapshotAfter, 0), 128)
	c.AppendTimeout = cmp.Or(max(c.AppendTimeout, 0), 15*time.Second)
	c.SweepInterval = cmp.Or(max(c.SweepInterval, 0), 30*time.Second)
	c.HoldTimeout = cmp.Or(max(c.HoldTimeout, 0), 4*time.Second)
	c.TellTimeout = cmp.Or(max(c.TellTimeout, 0), 300*time.Millisecond)
	c.DigestInterval = cmp.Or(max(c.DigestInterval, 0), 5*time.Second)
	return topology.CheckTopicConfig(c.Defaults.Config, c.MaxRecordBytes)
}

// now returns the time for a topic's Created and Updated fields.
func (c *Config) now() time.Time { return time.Now().UTC().Truncate(time.Millisecond) }
