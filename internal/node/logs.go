package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/claim"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/replication/compaction"
	"github.com/skeinmq/skein/internal/replication/scrub"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
	"github.com/skeinmq/skein/internal/views/archiveview"
	"github.com/skeinmq/skein/internal/views/diskpressure"
	"github.com/skeinmq/skein/internal/views/logview"
	"github.com/skeinmq/skein/internal/views/reads"
)

// logs is the third stage: the write pipelines, the topics, and what maintains their logs.
type logs struct {
	cluster

	coalescer *producing.Coalescer
	arriving  *fair.Pool // the memory of the spool
	catalogue *topics.Catalogue
	loaded    chan struct{} // closed once the catalogue is loaded
	txnLogs   *txnlog.Service
	cleaner   *compaction.Cleaner
	scrubber  *scrub.Scrubber // nil if disabled

	archiver       *archive.Archiver
	diskPressure   *diskpressure.Monitor
	archiveLogs    *archiveview.Logs
	archiveCluster *archiveview.Cluster
	claim          *claim.Store
}

func (n *logs) makeWriter() (err error) {
	var reserve int64
	switch {
	case n.cfg.Auth.Enabled(): // one principal may fill the budget
		reserve = fair.Bound(n.cfg.MemoryBudget) - n.cfg.MemoryBudget
	case int64(n.cfg.MaxRequestBytes) > n.cfg.MemoryBudget/4*3: // and here one slow upload
		reserve = n.cfg.MemoryBudget / 16
	}
	n.arriving = newPool(n.registry, "arriving_body_bytes", max(n.cfg.MemoryBudget, minPoolBytes))
	producers := &logview.Producers{Led: n.views.Led()}
	n.coalescer, err = producing.NewCoalescer(producing.CoalescerConfig{
		Replicator: n.replica,
		Now:        n.options.WallClock,
		Replicas: reads.MinInSync{CopyCounter: n.replica, ISR: n.isr, Setting: func(topic uuid.UUID) int {
			t, _ := n.catalogue.ByID(topic)
			return t.Config.Rules().MinInSyncReplicas()
		}},
		Router:    &n.cluster,
		Forwarder: forwarder{n.gossip},
		PeerUp:    n.gossip.IsHostUp,
		Near:      n.nearForKeyless(),
		Self:      n.members.Self(),
		Size:      n.members.Cluster().Size(),
		Grows:     n.members.Dynamic != nil,
		Logs:      producers,
		Committed: n.views.Times.Committed,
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
		Linger:         cmp.Or(n.cfg.Linger, -1),    // negative means none
		OverlapBytes:   n.cfg.ReplicationWindow / 2, // the slowest replica may trail by the other half
		Producers:      n.cfg.MaxProducers,
		MemoryBudget:   n.cfg.MemoryBudget,
		MemoryReserve:  reserve,
		Arriving:       n.arriving,
		ProduceTimeout: n.cfg.ProduceTimeout,
		Logger:         n.log, Registerer: n.registry,
	})
	producers.Append = n.coalescer.Append
	return err
}

func (n *logs) makeCatalogue() (err error) {
	n.catalogue, err = topics.New(topics.Config{
		Log: n.views.Catalog(), Appender: n.coalescer, KV: n.db, Data: n.later.topicData(), Peers: &n.cluster, Leadership: &n.cluster,
		Defaults: topics.Defaults{
			Partitioner: n.cfg.DefaultPartitioner, Retention: n.clusterRetention.TopicDefaults,
			Config: n.withTieringDefaults(topology.TopicConfig{
				MaxRecordBytes: &n.cfg.MaxRecordBytes,
				SegmentBytes:   &n.cfg.SegmentBytes,
				SegmentMS:      new(n.cfg.SegmentAge.Milliseconds()),
			}),
		},
		Partitions:      n.defaultPartitions,
		PartitionsAdded: n.later.partitionsAdded,
		Brokers:         func() int { return n.members.Cluster().Size() },
		Archive:         n.objects != nil,
		AutoCreate:      n.cfg.TopicAutoCreate,
		CheckAutoCreate: n.later.checkAutoCreate,
		MaxPartitions:   n.cfg.MaxPartitions,
		Authenticated:   n.cfg.Auth.Enabled(), MaxPrincipalPartitions: n.cfg.MaxPrincipalPartitions,
		MaxRecordBytes: n.cfg.MaxRequestBytes,
		Age:            n.ages.Age,
		Logger:         n.log, Registerer: n.registry,
	})
	n.views.Topics = n.catalogue
	return err
}

// withTieringDefaults adds the broker's local limits to the default settings of topics.
func (n *logs) withTieringDefaults(c topology.TopicConfig) topology.TopicConfig {
	if n.cfg.LocalRetentionAge > 0 {
		c.RemoteStorage, c.LocalRetentionMS = new(true), new(n.cfg.LocalRetentionAge.Milliseconds())
	}
	if n.cfg.LocalRetentionBytes > 0 {
		c.RemoteStorage, c.LocalRetentionBytes = new(true), &n.cfg.LocalRetentionBytes
	}
	return c
}

func (n *logs) topicsReady() error {
	select {
	case <-n.loaded:
		return nil
	default:
		return errors.New("loading the topic catalogue")
	}
}

// electionWait is how long a request waits for the leader of the topic catalog.
const electionWait = 2 * time.Second

// awaitTopics returns an error unless this broker soon knows the topics from before it started.
func (n *logs) awaitTopics(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	return n.catalogue.CatchUp(ctx)
}

// TopicName returns "" for an unknown topic.
func (n *logs) TopicName(id uuid.UUID) string {
	if id == topology.GroupsTopic.ID {
		return topology.GroupsTopic.Name
	}
	if t, ok := n.catalogue.ByID(id); ok {
		return t.Name
	}
	return ""
}

func (n *logs) makeTxnLogs() error {
	n.txnLogs = txnlog.New(txnlog.Config{
		Self: n.members.Self(), Cluster: &n.cluster, Appender: n.coalescer, Logger: n.component("txnlog"),
		Store: &logview.Transactions{Consumed: n.views.Consumed(), FlushAlways: n.cfg.FlushAlways}, Topics: n.catalogue, Markers: n.coalescer,
		Registry:     n.later.txnRegistry,
		LogicalStart: n.views.Evicted().Start, MaxOpen: n.cfg.MaxProducers, Registerer: n.registry,
	})
	n.handleCalls(n.txnLogs.Calls())
	return nil
}

func (n *logs) makeArchiver() (err error) {
	n.diskPressure = diskpressure.New(diskpressure.Config{
		Self: n.members.Self(), Disk: n.store, Topics: n.catalogue, Calls: n.calls, Live: n.Live, Ring: n.owner,
	})
	n.registry.MustRegister(n.diskPressure)
	n.archiveLogs = archiveview.New(archiveview.Config{
		Views: n.views, Topics: n.catalogue, Owner: n.owner, Writer: n.coalescer, Transactions: n.txnLogs, Calls: n.calls,
		Live: n.Live, Replicas: n.Replicas, IsFilling: n.diskPressure.IsFilling,
		ConfirmLed: n.leadership.ConfirmLed, AdvanceStart: n.starts.Advance, IdempotencyWindow: n.cfg.IdempotencyWindow,
		Incomplete: n.replica.IncompleteLogs, BeforeRetain: n.retention.RetentionLimit, KeepSharedKeys: n.keepSharedKeys,
	})
	n.archiveCluster = n.archiveLogs.Cluster()
	n.claim, err = claim.New(claim.Config{
		Store: n.objects, Self: n.members.Self(), Cluster: n.archiveCluster, Calls: n.calls, DB: n.db,
		Place: claim.PlaceOf(databaseDir(n.cfg.DataDir)), Logger: n.storeLogger(), Registerer: n.registry,
	})
	n.archiveCluster.Store = n.claim
	var store objectstore.Store
	if n.objects != nil {
		store = n.claim
	}
	n.archiver = archive.New(archive.Config{
		Store: store, Claim: n.claim, Logs: n.archiveLogs, Cluster: n.archiveCluster, Age: n.ages.Age,
		Arrived:    n.later.archiveArrived,
		CacheBytes: max(n.cfg.ReadMemoryBudget/2, 4<<20), MemoryLimit: conf.MemoryLimit(),
		Logger: n.component("archive"), Registerer: n.registry,
	})
	n.views.Archiver = n.archiver
	return err
}

func (n *logs) keepSharedKeys(log topology.LogID, start topology.Offset) topology.Offset {
	t, _ := n.catalogue.ByID(log.Topic)
	return dedup.KeepSharedKeys(logview.Producers{Led: n.views.Led()}, t.Name, log, start)
}

func (n *logs) makeCleaner() error {
	n.cleaner = compaction.New(compaction.Config{
		Store: n.store, Cluster: compactedLogs{n}, Transactions: n.txnLogs, Now: time.Now,
		Limit: n.retention.CompactionLimit, Horizon: n.retention.TombstoneHorizon, Pinned: n.retention.Pinned,
		Logger: n.component("compaction"), Registerer: n.registry,
	})
	n.views.CheckCopy = n.cleaner.CheckCopy
	n.handleCalls(n.cleaner.Calls())
	return nil
}

// compactedLogs implements compaction.Cluster.
type compactedLogs struct{ *logs }

func (c compactedLogs) Placement(log topology.LogID) (compaction.Placement, bool) {
	t, ok := c.catalogue.ByID(log.Topic)
	if !ok || !t.Layout().Places(log.Partition) {
		return compaction.Placement{}, false
	}
	at := t.PartitionToken(log.Partition)
	r, ok := c.owner.Route(at)
	leads := r.Here && !r.Sealed && c.retention.MayExpire(log)
	p := compaction.Placement{Version: r.Generation.Version, Leads: leads, Replica: c.Copies(at)}
	p.Replicas = slices.DeleteFunc(r.Generation.Ordinals(), func(o topology.Ordinal) bool { return o == c.members.Self() })
	p.Holders = slices.DeleteFunc(c.views.Remote().Holders(at), func(o topology.Ordinal) bool { return !c.gossip.IsHostUp(o) })
	return p, ok
}

func (c compactedLogs) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return c.replica.Lost(log, at)
}

func (n *logs) makeScrubber() (err error) {
	if n.cfg.ScrubRate > 0 {
		n.scrubber, err = scrub.New(scrub.Config{
			Store: n.store, KV: n.db, Rate: n.cfg.ScrubRate, Interval: n.cfg.ScrubInterval,
			Logger: n.component("scrub"), Registerer: n.registry,
		})
	}
	return err
}

// logStarts implements read.LogStarts.
type logStarts struct{ n *logs }

// AdvanceStart is advance for clients (M3).
func (s logStarts) AdvanceStart(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	if err := t.CheckOpen(); err != nil {
		return err
	}
	if err := s.n.retention.AwaitSavedKeys(ctx, t, p, start); err != nil {
		return err
	}
	return s.advance(ctx, t, p, start)
}

// advance raises the logical start, and then the local one (A3).
func (s logStarts) advance(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	generation, err := s.n.owner.Lead(t.PartitionToken(p))
	if err != nil {
		return topology.ErrNotLeader
	}
	if err := s.n.archiver.DeleteRecords(ctx, t.Log(p), generation, start); err != nil {
		return err
	}
	return s.n.starts.Advance(ctx, t, p, start)
}
