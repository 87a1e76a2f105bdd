package node

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/topics"
	"github.com/skeinmq/skein/internal/topology"
)

func (n *node) makeWriter() error {
	var err error
	linger := n.cfg.Linger
	if linger == 0 {
		linger = -1 // none
	}
	n.coalescer, err = producing.NewCoalescer(producing.CoalescerConfig{
		Replicator: n.replica,
		Router:     cluster{n},
		Forwarder:  forwarder{n.gossip},
		Self:       n.members.Self(),
		Size:       n.members.Cluster().Size(),
		Grows:      n.dynamic != nil,
		Logs:       ledLogs{n.store, n},
		Known: func(topic uuid.UUID) bool {
			_, ok := n.catalogue.ByID(topic)
			return ok
		},
		Learn: func(ctx context.Context, topic uuid.UUID, name string) error {
			return n.catalogue.Fetch(ctx, topic, name)
		},
		Linger:         linger,
		Producers:      n.cfg.MaxProducers,
		MemoryBudget:   n.cfg.MemoryBudget,
		ProduceTimeout: n.cfg.ProduceTimeout,
		Logger:         n.log, Registerer: n.registry,
	})
	return err
}

func (n *node) makeCatalogue() error {
	var err error
	n.catalogue, err = topics.New(topics.Config{
		Log: n.store, Appender: n.coalescer, KV: n.db, Data: deletedTopics{n}, Peers: cluster{n}, Leadership: cluster{n},
		Defaults: topics.Defaults{
			Partitions: n.cfg.DefaultPartitions,
			Config: topology.TopicConfig{
				RetentionMS:    milliseconds(n.cfg.RetentionAge),
				RetentionBytes: &n.cfg.RetentionBytes,
				MaxRecordBytes: &n.cfg.MaxRecordBytes,
				SegmentBytes:   &n.cfg.SegmentBytes,
				SegmentMS:      milliseconds(n.cfg.SegmentAge),
			},
		},
		Partitions:     n.defaultPartitions,
		AutoCreate:     n.cfg.TopicAutoCreate,
		MaxRecordBytes: n.cfg.MaxRequestBytes,
		Logger:         n.log, Registerer: n.registry,
	})
	return err
}

// milliseconds converts d to a topic setting. Negative means unlimited.
func milliseconds(d time.Duration) *int64 {
	if d < 0 {
		return new(int64(-1))
	}
	return new(d.Milliseconds())
}

// deletedTopics drops a deleted topic's committed offsets first and its logs second.
type deletedTopics struct{ n *node }

func (d deletedTopics) Topics() []uuid.UUID { return d.n.store.Topics() }

func (d deletedTopics) DropTopic(topic uuid.UUID) error {
	if err := d.n.consumers.ForgetTopic(topic); err != nil {
		return err
	}
	return d.n.store.DropTopic(topic)
}

func (n *node) makeServices() error {
	var err error
	n.producer, err = producing.NewProducer(producing.ProducerConfig{
		Coalescer: n.coalescer, Topics: n.catalogue, MaxRequestBytes: int64(n.cfg.MaxRequestBytes),
		Idempotency: producing.IdempotencyConfig{
			Logs: ledLogs{n.store, n}, Window: n.cfg.IdempotencyWindow, Keys: n.cfg.IdempotencyKeys, Logger: n.log, Registerer: n.registry,
		},
		Logger: n.log, Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	n.consumers, err = consuming.New(consuming.Config{
		Topics: n.catalogue, Logs: n.consumed(), Appender: n.coalescer, KV: n.db, Leadership: n.owner,
		Cluster:     n.consumerPeers(),
		IdleTimeout: n.cfg.ConsumerIdleTimeout, RejoinGrace: n.cfg.RejoinGrace, MaxWait: n.cfg.MaxPollWait, MaxBytes: n.cfg.MaxPollBytes,
		AnswerMemory: n.cfg.ReadMemoryBudget, MaxRecordBytes: n.cfg.MaxRecordBytes,
		HoldTimeout: n.cfg.ProduceTimeout, CommitInterval: n.cfg.CommitInterval, Compression: n.cfg.PollCompression,
		Streams: consuming.StreamConfig{
			Most: n.cfg.MaxStreams, Partitions: n.cfg.StreamPartitions, Heartbeat: n.cfg.StreamHeartbeat,
		},
		MaxRetries: n.cfg.MaxRetries, DeadLetters: deadLetterWriter{n.producer, n.catalogue},
		GroupRetention: n.cfg.GroupRetention, FeatureLevel: n.featureLevel,
		Logger: n.component("consuming"), Registerer: n.registry,
	})
	return err
}

// consumerPeers returns the cluster as consumer groups see it, or nil for a static single node.
func (n *node) consumerPeers() *consuming.Cluster {
	if n.isSingleNode() {
		return nil
	}
	c := cluster{n}
	return &consuming.Cluster{Self: n.members.Self(), Lease: c, Leaders: c, Begins: c, Peers: c, Forwarder: c, Remote: c}
}

// consumed returns the logs that consumers read.
func (n *node) consumed() consuming.Logs {
	if n.isSingleNode() {
		return n.store
	}
	return consumedLogs{ledLogs{n.store, n}}
}
