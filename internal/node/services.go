package node

import (
	"cmp"
	"context"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/views/logview"
	"github.com/skeinmq/skein/internal/views/reads"
)

func (n *node) makeWriter() (err error) {
	var reserve int64
	switch {
	case n.cfg.Auth.Enabled(): // one principal may fill the budget
		reserve = fair.Bound(n.cfg.MemoryBudget) - n.cfg.MemoryBudget
	case int64(n.cfg.MaxRequestBytes) > n.cfg.MemoryBudget/4*3: // and here one slow upload
		reserve = n.cfg.MemoryBudget / 16
	}
	producers := &logview.Producers{Led: n.logs.Led()}
	n.coalescer, err = producing.NewCoalescer(producing.CoalescerConfig{
		Replicator: n.replica,
		Now:        n.wallClock,
		Replicas: reads.MinInSync{CopyCounter: n.replica, ISR: n.isr, Setting: func(topic uuid.UUID) int {
			t, _ := n.catalogue.ByID(topic)
			return n.catalogue.Rules(t).MinInSyncReplicas()
		}},
		Router:    cluster{n},
		Forwarder: forwarder{n.gossip},
		PeerUp:    n.gossip.IsHostUp,
		Near:      cluster{n}.nearForKeyless(),
		Self:      n.members.Self(),
		Size:      n.members.Cluster().Size(),
		Grows:     n.members.Dynamic != nil,
		Logs:      producers,
		Committed: n.logs.Times.Committed,
		Known: func(topic uuid.UUID) bool {
			_, ok := n.catalogue.ByID(topic)
			return ok
		},
		Creator: func(topic uuid.UUID) string {
			t, _ := n.catalogue.ByID(topic)
			return t.Creator
		},
		Learn: func(ctx context.Context, topic uuid.UUID, name string) error {
			return n.catalogue.Fetch(ctx, topic, name)
		},
		Linger:         cmp.Or(n.cfg.Linger, -1), // negative means none
		Producers:      n.cfg.MaxProducers,
		MemoryBudget:   n.cfg.MemoryBudget,
		MemoryReserve:  reserve,
		ProduceTimeout: n.cfg.ProduceTimeout,
		Logger:         n.log, Registerer: n.registry,
	})
	producers.Append = n.coalescer.Append
	return err
}

func (n *node) makeCatalogue() (err error) {
	n.catalogue, err = topics.New(topics.Config{
		Log: n.logs.Catalog(), Appender: n.coalescer, KV: n.db, Data: deletedTopics{n}, Peers: cluster{n}, Leadership: cluster{n},
		Defaults: topics.Defaults{
			Partitions: n.cfg.DefaultPartitions, Partitioner: n.cfg.DefaultPartitioner,
			Config: n.withTieringDefaults(topology.TopicConfig{
				RetentionMS:    milliseconds(n.cfg.RetentionAge),
				RetentionBytes: &n.cfg.RetentionBytes,
				MaxRecordBytes: &n.cfg.MaxRecordBytes,
				SegmentBytes:   &n.cfg.SegmentBytes,
				SegmentMS:      milliseconds(n.cfg.SegmentAge),
			}),
		},
		Partitions:      n.defaultPartitions,
		PartitionsAdded: func() { n.consumers.PartitionsAdded() },
		Brokers:         func() int { return n.members.Cluster().Size() },
		FeatureLevel:    n.featureLevel,
		Archive:         n.objects != nil,
		AutoCreate:      n.cfg.TopicAutoCreate,
		CheckAutoCreate: func(name string) error { return n.links.CheckAutoCreate(name) },
		MaxPartitions:   n.cfg.MaxPartitions,
		Authenticated:   n.cfg.Auth.Enabled(), MaxPrincipalPartitions: n.cfg.MaxPrincipalPartitions,
		MaxRecordBytes: n.cfg.MaxRequestBytes,
		Logger:         n.log, Registerer: n.registry,
	})
	n.logs.Topics = n.catalogue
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
	d.n.leases.TopicDeleted(topic)
	d.n.reads.Reader.ForgetTopic(topic)
	d.n.logs.Times.ForgetTopic(topic)
	d.n.logs.Evicted().ForgetTopic(topic)
	if err := d.n.consumers.ForgetTopic(topic); err != nil {
		return err
	}
	return d.n.store.DropTopic(topic)
}

func (d deletedTopics) InUse(ctx context.Context) (map[uuid.UUID]bool, error) {
	if err := d.n.kafkaGroups.DropDeletedTopics(ctx); err != nil {
		return nil, err
	}
	pending, err := d.n.transactions.TopicsInUse(ctx)
	if err != nil {
		return nil, err
	}
	inUse, err := d.n.replica.TopicsInUse()
	if err != nil {
		return nil, err
	}
	for _, id := range append(pending, d.n.archiver.Unmarked()...) {
		inUse[id] = true
	}
	return inUse, nil
}

func (d deletedTopics) Forget(topics []uuid.UUID) error {
	d.n.store.ForgetDropped(topics)
	return d.n.replica.ForgetTopics(topics)
}

func (n *node) makeServices() (err error) {
	n.producer, err = producing.NewProducer(producing.ProducerConfig{
		Coalescer: n.coalescer, Topics: n.catalogue, MaxRequestBytes: int64(n.cfg.MaxRequestBytes),
		Idempotency:    dedup.KeysConfig{Window: n.cfg.IdempotencyWindow, Keys: n.cfg.IdempotencyKeys},
		SharedKeyBytes: max(n.cfg.MemoryBudget, minPoolBytes),
		FeatureLevel:   n.featureLevel, Confirm: cluster{n}.Confirm, Transactions: n.txnLogs, LogicalStart: n.logs.Evicted().Start,
		AdmitJobs: func(t topology.Topic, p topology.Partition, finishing bool) error {
			return n.queues.Leader.AdmitRecords(&t, p, finishing)
		},
		PurgedEnd: func(ctx context.Context, log topology.LogID) (topology.Offset, error) {
			return n.queues.Leader.PurgedEnd(ctx, log)
		},
		Mirrors:             func() producing.Mirrors { return n.links },
		IsMisplacingAtPeers: n.makeMisplacingQuery(),
		Logger:              n.log, Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	return n.makeConsumers()
}
