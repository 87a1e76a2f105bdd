package node

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup"
	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/access"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag/native"
	"github.com/skeinmq/skein/internal/links"
	"github.com/skeinmq/skein/internal/metadata/admin"
	"github.com/skeinmq/skein/internal/metadata/growth"
	"github.com/skeinmq/skein/internal/metadata/margins"
	"github.com/skeinmq/skein/internal/metadata/registry"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/queues/dlq"
	"github.com/skeinmq/skein/internal/queues/push"
	"github.com/skeinmq/skein/internal/queues/sharegroups"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/schedules"
	"github.com/skeinmq/skein/internal/transactions"
	"github.com/skeinmq/skein/internal/transactions/outbox"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/views/groups"
	"github.com/skeinmq/skein/internal/views/retention"
)

// services is the fourth stage: everything that implements the operations of package core.
type services struct {
	logs

	accounts    *auth.Accounts
	accountsEnd call.Call[*struct{}, accountsEnd]
	guard       *guard.Guard  // nil if authentication is off
	acls        *access.Guard // likewise
	permissions permissions   // acls, or unrestricted

	producer        *producing.Producer
	produceWarnings *admin.ProduceWarnings
	transactions    *transactions.Coordinator
	outbox          *outbox.Service
	schedules       *schedules.Service

	reads       *read.Service
	consumers   *consuming.Service
	kafkaGroups *kafkagroups.Coordinator
	queues      *queues.Service
	jobs        *queues.Jobs
	shareGroups *sharegroups.Coordinator
	push        *push.Service
	deadLetters *dlq.Service
	groups      groups.Directory // filled in by makeGroups
	lag         *native.Monitor  // nil if disabled

	growth  *growth.Service
	schemas *registry.Service
	decoder *serde.Decoder
	admin   *admin.Admin
	core    core.Broker

	importer      *importing.Importer
	importTarget  *importTarget
	links         *links.Service
	backups       *backup.Service // nil if no cuts are taken
	archiveTotals call.Call[*struct{}, archive.Totals]
	commitGate    statelog.Gate

	rollout        *lifecycle.Rollout
	decommissioner *lifecycle.Decommissioner
	formerReplicas *lifecycle.FormerReplicas
	stopping       atomic.Bool   // shutdown has begun, so readiness fails
	broken         chan struct{} // closed when a component below the listeners has stopped
}

// statelogConfig returns the dependencies of a replicated state machine.
func (n *services) statelogConfig(component string) statelog.Config {
	return statelog.Config{
		Self: n.members.Self(), Cluster: &n.cluster, Logs: n.store, Appender: n.coalescer, ReadLog: n.reads.Reader.ReadLog,
		Gate: &n.commitGate, Logger: n.component(component),
	}
}

func (n *services) makeProducer() (err error) {
	n.producer, err = producing.NewProducer(producing.ProducerConfig{
		Coalescer: n.coalescer, Topics: n.catalogue, MaxRequestBytes: int64(n.cfg.MaxRequestBytes),
		Idempotency:    dedup.KeysConfig{Window: n.cfg.IdempotencyWindow, MemoryBytes: idempotencyKeyBytes(n.cfg.MemoryBudget, conf.MemoryLimit())},
		SharedKeyBytes: max(n.cfg.MemoryBudget, minPoolBytes),
		Confirm:        n.Confirm, Transactions: n.txnLogs, LogicalStart: n.views.Evicted().Start,
		AdmitJobs: func(t topology.Topic, p topology.Partition, finishing bool) error {
			return n.queues.Leader.AdmitRecords(&t, p, finishing)
		},
		CheckSpace: n.diskPressure.CheckSpace, ClockOffset: n.clockWatch.Offset,
		JobRetention: func(ctx context.Context, t *topology.Topic) (core.TopicRetention, error) {
			return n.jobs.RecentRetention(ctx, t)
		},
		PurgedEnd: func(ctx context.Context, log topology.LogID) (topology.Offset, error) {
			return n.queues.Leader.PurgedEnd(ctx, log)
		},
		Mirrors: func() producing.Mirrors { return n.links },
		Logger:  n.log, Registerer: n.registry,
	})
	return err
}

func (n *services) makeConsumers() (err error) {
	logs, peers, log := n.views.Client(), consumehttp.PeerClient{Transport: &n.cluster}, n.component("consuming")
	view, err := clusterview.New(clusterview.Config{
		Self: n.members.Self(), Topics: n.catalogue, Logs: logs, Leadership: n.owner,
		Lease: &n.cluster, Quorum: &n.cluster, Leaders: &n.cluster, Peers: &n.cluster,
		CanGrow: n.members.Dynamic != nil, RetryTimeout: n.cfg.ProduceTimeout, Logger: log,
		Impaired: func(peer topology.Ordinal) bool {
			_, impaired := n.health.Assessment().Impaired[peer]
			return impaired
		},
	})
	if err != nil {
		return err
	}
	n.reads, err = read.New(read.Config{
		Cluster: view, Forwarder: peers, Remote: n.views.Remote(), Archive: n.views.Evicted(), Transactions: n.txnLogs, Times: n.views.Times,
		MaxWait: n.cfg.MaxPollWait, MaxBytes: n.cfg.MaxPollBytes, ResponseMemory: n.cfg.ReadMemoryBudget, MaxRecordBytes: n.cfg.MaxRecordBytes,
		Streams: read.StreamConfig{Max: n.cfg.MaxStreams, Partitions: n.cfg.StreamPartitions, Heartbeat: n.cfg.StreamHeartbeat},
		Logger:  log, Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	n.consumers, err = consuming.New(consuming.Config{
		ListedBrokers: func() int { return n.members.Cluster().Size() },

		Cluster: view, Ring: ring{n.leadership, &n.cluster}, Reads: n.reads, Topics: n.catalogue, Logs: logs, Appender: n.coalescer, Background: n.coalescer.Background(), KV: n.db,
		Generations: &n.cluster, Forwarder: peers,
		IdleTimeout: n.cfg.ConsumerIdleTimeout, RejoinGrace: n.cfg.RejoinGrace, CommitInterval: n.cfg.CommitInterval,
		MaxRetries: n.cfg.MaxRetries, MaxOffsets: n.cfg.MaxGroupOffsets, DeadLetters: deadLetterWriter{n: n},
		GroupRetention: n.clusterRetention.Period(conf.GroupRetention), CheckGroupName: n.groups.CheckNativeName, Backlog: n.views.Led().EstimateBacklog,
		Logger: log, Registerer: n.registry,
	})
	return err
}

// makeKafkaGroups also runs without a Kafka listener, because peers that have one call this broker.
func (n *services) makeKafkaGroups() error {
	n.kafkaGroups = kafkagroups.New(kafkagroups.Config{
		Config: n.statelogConfig("kafka-groups"),
		Ring:   n.leadership, Topics: n.catalogue, Native: n.consumers.Admin, HighWatermark: n.store.HighWatermark,
		LogStart: func(log topology.LogID) topology.Offset { return n.store.Info(log).Start },
		// Kafka groups store offsets by name, and a retired topic has lost that.
		TopicDeleted: func(id uuid.UUID) bool { return n.catalogue.Known(id) == topics.Deleted || n.catalogue.IsRetired(id) },
		TxnKnown: func(ctx context.Context, txn core.KafkaTxn) (bool, error) {
			return n.transactions.IsUnfinished(ctx, txn)
		},
		CheckName:  n.groups.CheckKafkaName,
		ExpiryTime: n.ages.Earliest,
		Retention:  n.clusterRetention.Period(conf.GroupRetention), MemoryBytes: n.cfg.KafkaGroupMemory, Registerer: n.registry,
	})
	n.handleCalls(n.kafkaGroups.Calls())
	return nil
}

func (n *services) makeQueues() error {
	webhooks, err := push.Load(n.cfg.WebhooksFile)
	if err != nil {
		return err
	}
	if n.options.DialOutside != nil {
		webhooks.DialWith(n.options.DialOutside)
	}
	logs := n.statelogConfig("queues")
	n.queues = queues.New(queues.Config{
		Config: logs, Ring: n.leadership, CheckJoined: n.checkJoined,
		Topics: n.catalogue, Records: n.views.Client(), Reads: n.reads, DeadLetters: deadLetterWriter{n: n, forQueues: true}, MemoryBytes: n.cfg.QueueMemory,
		MaxJobWaits:  max(1, n.files.connections(n.cfg.MaxConnections)/2), // each takes a connection
		HasLogs:      func(id uuid.UUID) bool { return len(n.store.TopicInfo(id)) > 0 },
		TopicDeleted: func(id uuid.UUID) bool { return n.catalogue.Known(id) == topics.Deleted },
		IsFull:       n.isFull, Space: n.diskPressure, Age: n.ages.Age, CheckName: n.groups.CheckQueueName, PlanSeek: n.consumers.Admin.PlanSeek,
		Members: func(queue string) []topology.GroupMember { return n.shareGroups.Members(queue) },
		Backlog: n.archiver.Backlog, Compaction: n.store.Compaction,
		Broker:    func() core.Broker { return n.core },
		IsUser:    n.isOrdinaryUser,
		Permits:   n.permissions.Permits,
		Authorize: n.permissions.Authorize,
		CheckPush: webhooks.Check,
		PushStatus: func(q topology.Queue, owner *core.PushOwner, topic string) topology.PushStatus {
			return n.push.Status(q, owner, topic)
		},
		Registerer: n.registry,
	})
	n.shareGroups = sharegroups.New(sharegroups.Config{
		Queues: n.queues, Catalog: n.queues.Coordinator,
		LookUpTopic: n.catalogue.Lookup, Partitions: n.catalogue, Leader: logs.Cluster.Leader,
		Members:       n.kafkaGroups.MemberPool(),
		ActiveWorkers: func(ctx context.Context, queue string) map[string]bool { return n.jobs.ActiveWorkers(ctx, queue) },
	})
	n.push = push.New(push.Config{
		Webhooks: webhooks, Queues: n.queues.Leader, ChangeQueue: n.queues.ChangeQueue,
		Authorize: n.permissions.AuthorizePush, Logger: n.component("push"), Registerer: n.registry,
	})
	n.handleCalls(n.queues.Calls())
	return nil
}

// makeGroups fills in n.groups. The services that it combines already hold its name checks.
func (n *services) makeGroups() error {
	n.groups = groups.Directory{
		Native: n.consumers.Admin, Kafka: n.kafkaGroups.Admin(), Queues: n.queues, ServesKafka: servesKafka(&n.cfg),
		LookUpTopic:    n.catalogue.Lookup,
		CheckConnected: n.quorum.checkConnected, AwaitTopics: n.awaitTopics,
	}
	return nil
}

// makeTransactions also runs without a Kafka listener, because peers that have one call this broker.
func (n *services) makeTransactions() error {
	n.transactions = transactions.New(transactions.Config{
		Config: n.statelogConfig("transactions"),
		Topics: n.catalogue, Groups: n.kafkaGroups, Markers: n.txnLogs, Confirm: n.Confirm,
		ExpiryTime: n.ages.Earliest,
		MaxTimeout: n.cfg.TransactionMaxTimeout, Retention: n.clusterRetention.Period(conf.TransactionalIDRetention),
		MemoryBytes: n.cfg.TransactionMemory, Registerer: n.registry,
	})
	n.handleCalls(n.transactions.Calls())
	return nil
}

func (n *services) makeOutbox() error {
	shared := n.statelogConfig("outbox")
	shared.Logs = n.views.Searched()
	n.outbox = outbox.New(outbox.Config{
		Config: shared,
		Topics: n.catalogue, Producer: n.producer.Sealer(n.catalogue.DefaultPartitions), Holder: n.consumers.Holder, Queues: n.queues.Holder(), AdmitWrite: n.admitTransaction,
		Window: n.cfg.IdempotencyWindow, LeaderTimeout: n.cfg.ProduceTimeout, MemoryBytes: n.cfg.MemoryBudget / 2,
		Registerer: n.registry,
	})
	n.handleCalls(n.outbox.Calls())
	return nil
}

func (n *services) makeSchedules(jobs schedules.Queues) {
	n.schedules = schedules.New(schedules.Config{
		Config: n.statelogConfig("schedules"),
		Topics: n.catalogue, Sealer: n.producer.Sealer(n.catalogue.DefaultPartitions), Writer: n.outbox.Writer(),
		Queues: jobs, CheckJoined: n.checkJoined, Authorize: n.permissions.AuthorizeTick, Registerer: n.registry,
	})
	n.handleCalls(n.schedules.Calls())
}

func (n *services) makeSchemas() (err error) {
	cfg := registry.Config{Config: n.statelogConfig("schemas"), Access: n.permissions, Registerer: n.registry}
	if n.cfg.SchemaRegistry.URL != "" {
		if cfg.External, err = remote.NewWith(remote.Config(n.cfg.SchemaRegistry), nil, n.options.DialOutside); err != nil {
			return fmt.Errorf("invalid schema-registry-url: %w", err)
		}
	}
	n.schemas = registry.New(cfg)
	n.decoder = serde.NewDecoder(n.schemas.Cache())
	n.handleCalls(n.schemas.Calls())
	return nil
}

// makeRetention fills in n.retention. The store, the archiver and the cleaner already hold its methods.
func (n *services) makeRetention() error {
	n.reclaimer = retention.NewReclaimer(retention.ReclaimerConfig{
		Disk: n.store, Topics: n.catalogue, Calls: n.calls, Leader: n.Leader, Copies: n.Copies, Logger: n.component("retention"),
		HasQueue: func(topic uuid.UUID) bool { return len(n.store.TopicInfo(topology.LedgersTopic(topic))) > 0 },
	})
	n.retention = retention.Guard{
		Topics: n.catalogue, IdempotencyWindow: n.cfg.IdempotencyWindow,
		Leads: n.replica.Leads, ExceedsBytes: n.views.Led().ExceedsBytes, IsFull: n.isFull,
		LocalStart: func(log topology.LogID) topology.Offset { return n.store.Info(log).Start },
		Start:      func(log topology.LogID) topology.Offset { return n.views.Client().Info(log).Start },
		Horizon:    func(log topology.LogID) topology.Offset { return n.store.Compaction(log).Horizon },
		BytesFrom: func(log topology.LogID, from topology.Offset) int64 {
			bytes, _ := n.archiver.Backlog(log, from)
			return bytes
		},
		Released: n.reclaimer.Released, Unread: n.consumers.Unread(n.calls).First,
		SharedKeys: n.keepSharedKeys, Retries: n.consumers.BeforeRetain, Jobs: n.queues.Leader.BeforeRetain, SaveKeys: n.producer.SaveKeys,
		Transactions: n.txnLogs.CompactionLimit, Archive: n.archiver.Horizon, MayRetain: n.archiver.MayRetain,
	}
	if n.backups != nil {
		n.retention.Cuts = n.backups.CompactionLimit
	}
	return nil
}

func (n *services) margins() margins.Recorder {
	return margins.Recorder{Catalog: n.catalogue, ReadLog: n.reads.Reader.ReadLog, Logger: n.component("margins")}
}

func (n *services) recordMargins(ctx context.Context) error { return n.margins().Run(ctx, &n.skipped) }
