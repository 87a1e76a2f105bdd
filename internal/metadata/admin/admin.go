package admin

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Topics is the topic catalogue.
type Topics interface {
	// Find asks other brokers if the topic is unknown locally (T2).
	Find(ctx context.Context, name string) (topology.Topic, error)
	// Current asks the leader of the name.
	Current(ctx context.Context, name string) (topology.Topic, error)
	Lookup(name string) (topology.Topic, bool)
	List() []topology.Topic // by name
	// CatchUp fails while List may lack changes from before this broker started.
	CatchUp(ctx context.Context) error
	EffectiveConfig(t topology.Topic) topology.TopicConfig
	// Ensure creates a missing topic if auto-creation is enabled.
	Ensure(ctx context.Context, name string) (topology.Topic, error)
	Create(ctx context.Context, name string, partitions int, cfg topology.TopicConfig) (_ topology.Topic, created bool, _ error)
	Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error)
	ValidateCreate(ctx context.Context, name string, partitions int, cfg topology.TopicConfig) (_ topology.Topic, isNew bool, _ error)
	ValidateUpdate(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error)
	Delete(ctx context.Context, name string) error
}

// Logs is the local log store.
type Logs interface {
	TopicInfo(topic uuid.UUID) map[topology.Partition]data.LogInfo
	Damaged(log topology.LogID) []data.OffsetRange
	LastDiskUsage() data.DiskUsage // must not wait for the disk
	Expired(ctx context.Context, log topology.LogID, limits data.Policy) (_ data.OffsetRange, exact bool, _ error)
	OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error)

	// These are used to compare replicas.
	Logs() []topology.LogID // by topic and partition
	Info(log topology.LogID) data.LogInfo
	Compaction(log topology.LogID) topology.Compaction
	Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange
	ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
}

// Groups reads the committed offsets of consumer groups, for a recovery.
type Groups interface {
	Groups(ctx context.Context) ([]topology.GroupSummary, error)
	// Group may return committed offsets together with topology.ErrUnavailable, if only their lag is unknown.
	Group(ctx context.Context, name string) (topology.GroupDetail, error)
}

// Ownership reports the leaders of token ranges.
type Ownership interface {
	ClusterID() uuid.UUID
	Leader(start token.Token) (topology.Generation, bool) // the open generation that covers start, as far as it is known here
	Generations() []topology.Generation                   // committed ones, oldest first
}

// Broker describes this broker.
type Broker struct {
	Version string
	Disk    uuid.UUID // id of its database (O12)
	Run     uuid.UUID // id of this process start (O15)
	Started time.Time
	Ports   func() map[string]int // bound ports by listener name
	Dir     string                // data directory
	Flush   string                // flush policy: "always", "interval"

	FormerDisks []uuid.UUID // ids that Disk had before power losses (O21)

	Settings func() map[string]string       // those that all brokers must share
	Kafka    func() topology.KafkaAddresses // advertised

	DrainRate    int64 // bytes per second
	DrainTimeout time.Duration
}

// Check is one condition of readiness.
type Check struct {
	Name  string       // what is checked, in a word or two: "topics"
	Ready func() error // must not block
}

// Config holds the dependencies of an Admin. All are required unless noted.
type Config struct {
	Topics      Topics
	Logs        Logs
	Groups      Groups
	Ownership   Ownership
	Repair      Repair
	Members     discovery.Discoverer
	Broker      Broker
	StoredBytes func() int64 // of all segments
	Checks      []Check      // all must pass for readiness
	// ExpiredBytes returns topology.Holding.Expired for this broker's copy of a partition; nil means 0.
	ExpiredBytes func(t *topology.Topic, p topology.Partition) int64
	// CheckCompactable rejects the compaction of a queue's jobs or dead letters.
	CheckCompactable func(ctx context.Context, c core.Caller, topic string) error
	// CheckGrowth rejects adding partitions with key order, if that would stop a queue.
	CheckGrowth func(ctx context.Context, c core.Caller, t *topology.Topic) error
	// StreamPartitions is the most partitions that a stream without a group reads.
	StreamPartitions int
	// Founding names the brokers that genesis waits for, or returns "".
	Founding func() string

	// CaughtUp is the additional check of /healthz/ready?caughtUp=true.
	CaughtUp func(context.Context) error
	// StopRequested reports whether the broker has received a stop signal.
	StopRequested func() bool

	// Produced counts the writes that this broker has committed.
	Produced func() (records, bytes int64)
	// Troubles returns further problems that need an operator.
	Troubles func() []topology.Trouble
	// DialError returns why the last attempt to connect to a peer has failed, or nil.
	DialError func(topology.Ordinal) error
	// Impairments returns this broker's view of itself and its peers, without blocking. It is optional.
	Impairments func() map[topology.Ordinal]topology.Impairment
	// Stalling returns BrokerStatus.Stalling, without blocking. It is optional.
	Stalling func() *topology.Impairment

	// Zones returns the last known zone of each broker.
	Zones func() placement.Zones
	// Ranges are the ranges of the ring as this broker knows them.
	Ranges func() []topology.RangeStatus
	// Ends asks partition leaders for their bounds and sizes. It omits those that no leader serves.
	Ends func(ctx context.Context, t topology.Topic) map[topology.Partition]committed.Report
	// HoldsAllRecords reports whether this broker has a complete copy of a log.
	HoldsAllRecords func(log topology.LogID, layout topology.Layout) bool
	// Archive knows the records that have left the disks.
	Archive Archive
	// Peers is not needed on a single broker.
	Peers call.Transport
	// Decided returns the decided bounds of the logs that this broker replicates.
	Decided func() map[topology.LogID]topology.OffsetSpan
	// DecidedEnd is Decided for one log, or false if this broker does not replicate it.
	DecidedEnd func(topology.LogID, topology.Layout) (topology.LogEnd, bool)
	// Others asks the other brokers for their status.
	Others func(ctx context.Context) []topology.BrokerStatus
	// LocalOffsetForTime is Logs.OffsetForTime without asking other brokers. It may be nil.
	LocalOffsetForTime func(log topology.LogID, t time.Time) (topology.Offset, error)
	// PeerLogs lists the logs that another broker stores.
	PeerLogs func(ctx context.Context, o topology.Ordinal) ([]topology.Holding, error)
	// Recover declares disks lost for good (O17).
	Recover func(ctx context.Context, r topology.Recover) (topology.Recovered, error)
	// Levels returns this broker's feature levels, and Upgrade raises those of the cluster.
	Levels  func() topology.FeatureLevels
	Upgrade func(ctx context.Context) error

	Logger zerolog.Logger
}

// Admin implements core.Metadata, core.TopicAdmin and core.ClusterAdmin. It is safe for
// concurrent use.
type Admin struct {
	cfg     Config
	log     zerolog.Logger
	summing chan []byte // holds the checksum buffer while no checksum runs

	*call.Set
	expiredCall    call.Call[expiredQuery, int64]
	repairRateCall call.Call[int64, call.None]
}

// New checks cfg.
func New(cfg Config) (*Admin, error) {
	if cfg.Topics == nil || cfg.Logs == nil || cfg.Groups == nil || cfg.Ownership == nil || cfg.Members == nil {
		return nil, errors.New("admin: Topics, Logs, Groups, Ownership and Members are required")
	}
	a := &Admin{cfg: cfg, log: cfg.Logger.With().Str("component", "admin").Logger(), summing: make(chan []byte, 1)}
	a.summing <- nil
	a.Set = call.NewSet(cfg.Members.Self(), cfg.Peers)
	a.expiredCall = call.New(a.Set, "admin/expired", a.handleExpired)
	a.repairRateCall = call.New(a.Set, "repair/rate", a.handleRepairRate)
	return a, nil
}

// Archive describes the archived records of logs.
type Archive interface {
	// Start returns the logical start of a log whose local copy begins at local (A3).
	Start(log topology.LogID, local topology.Offset) topology.Offset
	// ArchivedEnds lists the highest archived offset of each partition of a topic.
	ArchivedEnds(ctx context.Context, topic uuid.UUID) (map[topology.Partition]topology.Offset, error)
	// CountExpired returns how many evicted offsets of a led log are beyond the limits of p, given that
	// local ones are.
	CountExpired(log topology.LogID, p data.Policy, local int64) (int64, error)
}
