package consuming

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core/deadletter"
)

// Config configures a Service. The fields up to Forwarder are required; any other zero field selects
// its default.
type Config struct {
	Cluster     *clusterview.View
	Ring        groupadmin.Ring
	Reads       *read.Service
	Topics      Topics
	Logs        Logs
	Appender    offsets.Appender
	KV          offsets.KV // keys begin with p/, r/, a/ or o/
	Generations offsets.Generations
	Forwarder   proxy.Forwarder

	// Background writes the commits that polls made. If nil, Appender does.
	Background offsets.Appender
	// DeadLetters receives records that exceed their delivery limit. If nil, they stay pending.
	DeadLetters deadletter.Writer
	// GroupRetention returns how long a group without members is kept; 0 means forever, and so does nil.
	// No group expires unless the period is confirmed (T11).
	GroupRetention func() (_ time.Duration, confirmed bool)
	// CheckGroupName rejects a name that belongs to a group of another protocol. Optional.
	CheckGroupName func(ctx context.Context, group string) error
	// Backlog serves the coordinators of Kafka groups on other brokers. It may be nil if there are none.
	Backlog groupadmin.MeasureFunc

	IdleTimeout    time.Duration    // inactivity after which a consumer expires; default 2m
	RejoinGrace    time.Duration    // how long a disconnected consumer keeps its partitions; default 0
	CommitInterval time.Duration    // flush interval for commits made by polls; default 200ms
	MaxConsumers   int              // concurrent registrations; default 20,000
	MaxTopics      int              // topics of one registration; default 10,000
	AppendTimeout  time.Duration    // a commit that is not durable by then has an unknown outcome; default 10s
	SnapshotAfter  int              // offset log records between snapshots; default 4,096
	GossipInterval time.Duration    // between member digests; default min(3s, IdleTimeout/4)
	MaxRetries     int              // pending retries per group and partition; default 1,000
	MaxOffsets     int              // committed offsets of all groups on this broker; default 250,000
	AckGrace       time.Duration    // a proxied poll's wait for an ack via another proxy; default 500ms
	Now            func() time.Time // default time.Now

	Logger     zerolog.Logger        // the zero Logger discards
	Registerer prometheus.Registerer // nil: no metrics

	// ListedBrokers returns the length of the broker list that clients get; nil if it never changes.
	ListedBrokers func() int
}

func (c *Config) applyDefaults() error {
	if c.Cluster == nil || c.Reads == nil || slices.Contains([]any{c.Ring, c.Topics, c.Logs, c.Appender, c.KV, c.Generations, c.Forwarder}, nil) {
		return errors.New("consuming: Cluster, Ring, Reads, Topics, Logs, Appender, KV, Generations and Forwarder are required")
	}
	if c.GroupRetention == nil {
		c.GroupRetention = func() (time.Duration, bool) { return 0, true }
	}
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 2*time.Minute)
	c.CommitInterval = cmp.Or(c.CommitInterval, 200*time.Millisecond)
	c.MaxConsumers = cmp.Or(c.MaxConsumers, 20_000)
	c.MaxTopics = cmp.Or(c.MaxTopics, 10_000)
	c.AppendTimeout = cmp.Or(c.AppendTimeout, 10*time.Second)
	c.SnapshotAfter = cmp.Or(c.SnapshotAfter, 4096)
	c.GossipInterval = cmp.Or(c.GossipInterval, min(3*time.Second, c.IdleTimeout/4))
	c.AckGrace = cmp.Or(c.AckGrace, 500*time.Millisecond)
	c.MaxRetries = cmp.Or(c.MaxRetries, 1000)
	c.MaxOffsets = cmp.Or(c.MaxOffsets, 250_000)
	if c.Now == nil {
		c.Now = time.Now
	}
	return nil
}

// Topics is the topic catalog.
type Topics interface {
	offsets.Topics
	keyorder.Topics
}

// Logs is the record store.
type Logs interface {
	clusterview.Logs
	offsets.Logs
}
