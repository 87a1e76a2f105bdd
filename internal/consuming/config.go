package consuming

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Config configures a Service. Topics, Logs, Appender, KV, Leadership and Cluster are required; any
// other zero field selects its default.
type Config struct {
	Topics     offsets.Topics
	Logs       Logs
	Appender   offsets.Appender
	KV         offsets.KV // keys begin with p/, r/, a/ or o/
	Leadership offsets.Leadership
	Cluster    Cluster
	// Transactions supplies the outcomes of Kafka transactions. If nil, their batches are unreadable.
	Transactions fetch.Transactions
	// Archive supplies the records between the start that Logs reports and the local one. Optional.
	Archive fetch.Archive
	// DeadLetters receives records that exceed their delivery limit. If nil, they stay pending.
	DeadLetters DeadLetters
	// GroupRetention is how long a group without members is kept; 0 means forever.
	GroupRetention time.Duration
	// FeatureLevel returns the cluster's feature level; nil means the latest.
	FeatureLevel func() topology.FeatureLevel
	// CheckGroupName rejects a name that belongs to a group of another protocol. Optional.
	CheckGroupName func(ctx context.Context, group string) error

	IdleTimeout    time.Duration    // inactivity after which a consumer expires; default 2m
	RejoinGrace    time.Duration    // how long a disconnected consumer keeps its partitions; default 0
	MaxWait        time.Duration    // longest wait of a poll or read for data; default 30s
	MaxBytes       int              // limit on record bytes per response; default 2 MiB
	MaxRecords     int              // limit on records per response; default 100,000
	CommitInterval time.Duration    // flush interval for commits made by polls; default 200ms
	ResponseMemory int64            // budget for responses, and half as much again for proxied ones; default 64 MiB
	MaxRecordBytes int              // of topics without their own limit; default 1 MiB
	MaxConsumers   int              // concurrent registrations; default 20,000
	MaxTopics      int              // topics of one registration; default 10,000
	AppendTimeout  time.Duration    // a commit that is not durable by then has an unknown outcome; default 10s
	RetryTimeout   time.Duration    // wait for a leader (seek) or a quorum (registration); default 4s
	SnapshotAfter  int              // offset log records between snapshots; default 4,096
	GossipInterval time.Duration    // between member digests; default min(3s, IdleTimeout/4)
	MaxRetries     int              // pending retries per group and partition; default 1,000
	MaxOffsets     int              // committed offsets of all groups on this broker; default 250,000
	PeerTimeout    time.Duration    // for broadcasts to peers; default 1s
	AckGrace       time.Duration    // a proxied poll's wait for an ack via another proxy; default 500ms
	Now            func() time.Time // default time.Now

	Logger     zerolog.Logger        // the zero Logger discards
	Registerer prometheus.Registerer // nil: no metrics

	Streams StreamConfig
}

func (c *Config) applyDefaults() error {
	if c.Topics == nil || c.Logs == nil || c.Appender == nil || c.KV == nil || c.Leadership == nil {
		return fmt.Errorf("consuming: Topics, Logs, Appender, KV and Leadership are required")
	}
	if cl := c.Cluster; cl.Lease == nil || cl.Quorum == nil || cl.Leaders == nil || cl.Generations == nil || cl.Peers == nil || cl.Forwarder == nil || cl.Remote == nil || cl.Gossiper == nil {
		return fmt.Errorf("consuming: all fields of Cluster are required")
	}
	setDefault(&c.IdleTimeout, 2*time.Minute)
	setDefault(&c.MaxWait, 30*time.Second)
	setDefault(&c.MaxBytes, 2<<20)
	setDefault(&c.MaxRecords, 100_000)
	setDefault(&c.CommitInterval, 200*time.Millisecond)
	setDefault(&c.ResponseMemory, 64<<20)
	setDefault(&c.MaxRecordBytes, 1<<20)
	setDefault(&c.MaxConsumers, 20_000)
	setDefault(&c.MaxTopics, 10_000)
	setDefault(&c.AppendTimeout, 10*time.Second)
	setDefault(&c.RetryTimeout, 4*time.Second)
	setDefault(&c.SnapshotAfter, 4096)
	setDefault(&c.GossipInterval, min(3*time.Second, c.IdleTimeout/4))
	setDefault(&c.PeerTimeout, time.Second)
	setDefault(&c.AckGrace, 500*time.Millisecond)
	c.Streams.applyDefaults()
	setDefault(&c.MaxRetries, 1000)
	setDefault(&c.MaxOffsets, 250_000)
	if c.FeatureLevel == nil {
		c.FeatureLevel = func() topology.FeatureLevel { return topology.LatestLevel }
	}
	if c.Archive == nil {
		c.Archive = fetch.NoArchive{}
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return nil
}

func setDefault[T ~int | ~int64](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}

// StreamConfig configures streams. A zero field selects its default.
//
// A stream has one fetch loop per source broker, which waits until its batch of events is written
// before fetching more. A slow client therefore holds one batch per broker, and an idle stream
// holds no buffer.
type StreamConfig struct {
	Max        int           // concurrent streams; default 1,000
	Partitions int           // limit per stream without a group; default 256
	Heartbeat  time.Duration // interval on an idle stream; default 15s
}

func (c *StreamConfig) applyDefaults() {
	setDefault(&c.Max, 1000)
	setDefault(&c.Partitions, 256)
	setDefault(&c.Heartbeat, 15*time.Second)
}

// TopicFinder is an optional extension of Config.Topics that asks the cluster for a topic that is
// unknown locally (T2).
type TopicFinder interface {
	Find(ctx context.Context, name string) (topology.Topic, error)
}

// Lease checks that this broker holds the leader's lease, which serving groups requires (P8).
//
// Errors: topology.ErrNotLeader if another broker leads, topology.ErrUnavailable without a lease.
type Lease interface {
	Serve(start token.Token) (topology.Version, error)
}

// Quorum consults the replicas of the range that contains start (P12). All errors match
// topology.ErrUnavailable.
type Quorum interface {
	// Confirm returns nil if this broker leads the range and knows of every write that was
	// acknowledged before since. A lease alone does not prove that.
	Confirm(ctx context.Context, start token.Token, since time.Time) error
	// LogStart returns the highest start of log on enough peers to form a majority with this broker.
	LogStart(ctx context.Context, log topology.LogID, start token.Token) (topology.Offset, error)
}

// Leaders locates the range that contains start. Leader returns topology.ErrUnavailable while the
// range has no leader.
type Leaders interface {
	Leader(start token.Token) (topology.Ordinal, error)
	// Replicas returns every broker known to replicate any range, including brokers that are down.
	Replicas() []topology.Ordinal
	// Copies reports whether this broker replicates the range. A former replica may still have old
	// records but receives no new ones.
	Copies(start token.Token) bool
}

// Peers sends calls to other brokers. Call preserves the errors of package topology for errors.Is.
// After any other error the outcome is unknown.
type Peers interface {
	Live() []topology.Ordinal // peers believed to be up
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Handler serves a call from a peer.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Cluster is this broker's view of the cluster. All interfaces are required.
type Cluster struct {
	Self        topology.Ordinal
	Lease       Lease
	Quorum      Quorum
	Leaders     Leaders
	Generations offsets.Generations
	Peers       Peers
	Gossiper    Gossiper
	Forwarder   Forwarder
	Remote      fetch.Remote

	// Standalone promises that no other broker exists while this one runs. Initial offsets are then
	// stored sparsely, the offset cache is trusted once it has been compared with the logs, nothing is
	// proxied, and records that are missing locally are lost. It waives no check of a lease or a log.
	Standalone bool
}

// Forwarder runs core operations on a peer, which serves them from its own partitions. reserve is
// called with the size of a response before it is read, and may reject it. An unreachable peer
// yields topology.ErrUnavailable.
type Forwarder interface {
	Poll(ctx context.Context, to topology.Ordinal, r core.PollRequest, reserve func(bytes int) error) (core.PollResult, error)
	Commit(ctx context.Context, to topology.Ordinal, r core.CommitRequest) (rejected []string, err error)
	Nack(ctx context.Context, to topology.Ordinal, consumer core.Consumer, r core.NackRequest) error
	Fetch(ctx context.Context, to topology.Ordinal, r core.FetchRequest, reserve func(bytes int) error) (core.FetchResult, error)
	FetchEvents(ctx context.Context, to topology.Ordinal, r core.EventsRequest, reserve func(bytes int) error) ([]byte, error)
	ListOffsets(ctx context.Context, to topology.Ordinal, t topology.Topic, partitions []topology.Partition, start core.Start) ([]core.PartitionPosition, error)
}

// Gossiper sends membership changes and implicit commits to a peer, whose Service receives them in
// its On...FromPeer methods. Bodies are JSON.
type Gossiper interface {
	// SendConsumerGroups sends members and returns those that have left. null requests all members.
	SendConsumerGroups(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
	SendConsumerRegister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
	SendConsumerCommit(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
	SendConsumerUnregister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
}

// Logs is the record store.
type Logs interface {
	fetch.Logs
	offsets.Logs
	// OnAdvance registers a high watermark callback. It must be called before the store runs.
	OnAdvance(fn func(log topology.LogID, highWatermark topology.Offset))
}
