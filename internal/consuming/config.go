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
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Config configures a Service. Topics, Logs, Appender, KV, Leadership and Cluster are required; any
// other zero field selects its default.
type Config struct {
	Topics     offsets.Topics
	Logs       Logs
	Appender   offsets.Appender
	KV         offsets.KV // keys begin with p/, r/ or a/
	Leadership offsets.Leadership
	Cluster    Cluster
	// DeadLetters takes what is refused too often; nil: it waits.
	DeadLetters DeadLetters
	// GroupRetention is how long a group without members is kept; 0 means forever.
	GroupRetention time.Duration
	// FeatureLevel returns the cluster's feature level; nil means the latest.
	FeatureLevel func() topology.FeatureLevel

	IdleTimeout    time.Duration    // a consumer without a request for this long leaves; default 2m
	RejoinGrace    time.Duration    // how long the partitions of a consumer wait for it whose connection closed; default: not at all
	MaxWait        time.Duration    // longest wait of a poll or read for data; default 30s
	MaxBytes       int              // bytes of records in an answer, unless it asks for less; default 2 MiB
	MaxRecords     int              // records in an answer, unless it asks for less; default 100,000
	CommitInterval time.Duration    // how long commits of polls are gathered before they are written; default 200ms
	ResponseMemory int64            // budget for responses, and half as much again for proxied ones; default 64 MiB
	MaxRecordBytes int              // of topics without their own limit; default 1 MiB
	MaxConsumers   int              // registrations at one time; default 20,000
	MaxTopics      int              // topics of one registration; default 10,000
	AppendTimeout  time.Duration    // a commit that is not durable by then has an unknown outcome; default 10s
	RetryTimeout   time.Duration    // how long a seek waits for a leader, and a registration for most brokers; default 4s
	SnapshotAfter  int              // records in a positions log after which it is written anew; default 4,096
	GossipInterval time.Duration    // between tellings of members to the other brokers; default 3s, or less where IdleTimeout is short
	MaxRetries     int              // records of a group and partition that wait to be delivered again; default 1,000
	PeerTimeout    time.Duration    // how long a registration waits until the other brokers know it; default 1s
	AckGrace       time.Duration    // how long a poll of another broker waits for the ack of what a third one handed on; default 500ms
	Now            func() time.Time // default time.Now

	Logger     zerolog.Logger        // the zero Logger discards
	Registerer prometheus.Registerer // nil: no metrics

	Streams StreamConfig
}

func (c *Config) applyDefaults() error {
	if c.Topics == nil || c.Logs == nil || c.Appender == nil || c.KV == nil || c.Leadership == nil {
		return fmt.Errorf("consuming: Topics, Logs, Appender, KV and Leadership are required")
	}
	if cl := c.Cluster; cl.Lease == nil || cl.Leaders == nil || cl.Generations == nil || cl.Peers == nil || cl.Forwarder == nil || cl.Remote == nil || cl.Gossiper == nil {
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
	if c.FeatureLevel == nil {
		c.FeatureLevel = func() topology.FeatureLevel { return topology.LatestLevel }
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

// A stream is an answer that goes on: records of a topic as server-sent events (docs/http-api.md, "Stream"). Its handler
// writes; for each broker that has something there is a loop that fetches and hands over one batch of items at a time, and
// goes on only when that is written. So a client that reads slowly holds one batch for each broker, and a stream with
// nothing to tell holds no buffer. What is read from where is in stream_partitions.go and stream_group.go.

// StreamConfig tunes streams. Any zero field means its default.
type StreamConfig struct {
	Max        int           // at one time; default 1,000
	Partitions int           // of one without a group; default 256
	Heartbeat  time.Duration // between signs of life of one with nothing to tell; default 15s
}

func (c *StreamConfig) applyDefaults() {
	setDefault(&c.Max, 1000)
	setDefault(&c.Partitions, 256)
	setDefault(&c.Heartbeat, 15*time.Second)
}

// TopicFinder is what Topics of a cluster may be too: Find asks whoever knows where a topic is not known here (T2).
type TopicFinder interface {
	Find(ctx context.Context, name string) (topology.Topic, error)
}

// Lease is Leadership with a lease that holds now (P8): only then members of groups are served. Errors:
// topology.ErrNotLeader when another broker leads, topology.ErrUnavailable when there is no lease, or not yet.
type Lease interface {
	Serve(start token.Token) (topology.Version, error)
}

// Leaders tells who leads the range that contains start; topology.ErrUnavailable while nobody does.
type Leaders interface {
	Leader(start token.Token) (topology.Ordinal, error)
	// Replicas are all who are a replica of some range as far as this broker has heard, also those that are down.
	Replicas() []topology.Ordinal
	// Copies tells whether this broker is one of the replicas of that range. Others may hold what they copied before, and hear
	// of nothing new.
	Copies(start token.Token) bool
}

// Peers carries calls to the other brokers. Errors of Call keep their identity (errors.Is) where they are those of package
// topology; with any other error nobody knows whether the other broker has carried the call out.
type Peers interface {
	Live() []topology.Ordinal // the other brokers that are up, as far as this one knows
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Handler answers a call of another broker.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Cluster is this broker's view of the cluster. All interfaces are required.
type Cluster struct {
	Self        topology.Ordinal
	Lease       Lease
	Leaders     Leaders
	Generations offsets.Generations
	Peers       Peers
	Gossiper    Gossiper
	Forwarder   Forwarder
	Remote      fetch.Remote

	// Standalone promises that no other broker exists while this one runs. Initial offsets are then
	// stored sparsely, the offset cache is authoritative, nothing is proxied, and records that are
	// missing locally are lost.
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
	SetStart(log topology.LogID, start topology.Offset) error
	// OnAdvance has fn called after the high watermark of a log has moved. It is called before the store runs.
	OnAdvance(fn func(log topology.LogID, highWatermark topology.Offset))
}
