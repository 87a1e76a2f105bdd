// Package queues serves work queues: groups whose workers lease single records (Q1-Q17). HTTP workers,
// Kafka share groups and push all use this one engine.
//
// A queue has two kinds of state, both on statelog:
//
//   - Its definition is in package catalog, at the leader of the partition of topology.QueuesTopic
//     that its name selects. That Coordinator copies each change to the ledgers.
//   - Its unsettled records are in package ledger, at the leader of each data partition. Delivery needs
//     only that Leader (take.go, settle.go).
//
// Any broker's Service accepts a request and calls those two. A feed tracks which of a leader's
// partitions may have work, and package dispatch decides which leader a receive asks.
package queues

import (
	"context"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/dispatch"
	"github.com/skeinmq/skein/internal/queues/history"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"golang.org/x/sync/singleflight"
)

const (
	feature     = "a queue"
	minLogBytes = 1 << 20
	// leaderWait is how long a request waits for an election.
	leaderWait = 3 * time.Second
	// listTimeout is how long a periodic listing waits for ledgers that cannot serve.
	listTimeout = 100 * time.Millisecond
	// maintenanceInterval is the period of the background work, and so the life of an unused cache.
	maintenanceInterval = time.Second
)

// Config holds the dependencies of a Service. The fields from CheckPush on are optional.
type Config struct {
	statelog.Config
	Ring        call.Ring
	Topics      Topics
	Records     clusterview.Logs // as consumers see them
	Reads       *read.Service
	DeadLetters deadletter.Writer
	MemoryBytes int64 // for definitions and entries; parked entries and surveys each get as much, and marks half
	MaxJobWaits int64 // callers that may wait for jobs at this broker

	// CheckJoined returns topology.ErrUnavailable until this broker has joined its cluster.
	CheckJoined func() error
	// HasLogs reports whether this broker stores any log with the given topic ID.
	HasLogs func(uuid.UUID) bool
	// TopicDeleted is false for a topic that this broker has not heard of yet.
	TopicDeleted func(uuid.UUID) bool
	// IsFull reports whether a range that this broker leads rejects records for lack of disk space.
	IsFull func(start token.Token) bool
	// Space decides which topics stop taking records before that.
	Space Space
	// Age returns the age of a stored time, which a wrong clock does not overstate.
	Age func(time.Time) time.Duration
	// Backlog returns the stored bytes of a log from an offset on, including those that only the archive
	// has, and about when that offset was appended. Both are zero if it cannot tell.
	Backlog func(log topology.LogID, from topology.Offset) (bytes int64, since time.Time)
	// Compaction returns how far this broker's copy of a log is compacted.
	Compaction func(topology.LogID) topology.Compaction
	// CheckName returns topology.ErrConflict if another kind of group has the name.
	CheckName func(ctx context.Context, name string) error
	// PlanSeek resolves the targets of a seek for a group that stands at the given offsets.
	PlanSeek func(ctx context.Context, group string, r topology.SeekRequest, from map[topology.Partition]topology.Offset) ([]topology.PositionChange, error)
	// Members returns the Kafka members of a queue that this broker coordinates.
	Members func(queue string) []topology.GroupMember
	// Broker returns the operations that clients get, with their access checks. Move tasks use them.
	Broker func() core.Broker
	// IsUser reports whether a principal is known to have an account that can be deleted.
	IsUser func(principal string) bool
	// Permits implements core.Authorizer.Permits. It decides what an error may name, and who may attach a queue.
	Permits func(c core.Caller, op core.Operation, resource core.ResourceType, name string) bool
	// Authorize implements core.Authorizer.Authorize. It audits a denial.
	Authorize func(c core.Caller, op core.Operation, resource core.ResourceType, name string) error

	// CheckPush rejects a queue that may not push its topics to the webhook that it names.
	CheckPush func(*topology.Queue) error
	// PushStatus returns this broker's last failure to push a queue's records on a topic.
	PushStatus func(q topology.Queue, owner *core.PushOwner, topic string) topology.PushStatus
	Registerer prometheus.Registerer
}

// Topics is the topic catalog.
type Topics interface {
	clusterview.Topics
	// Fetch returns once this broker knows the topic or its deletion, or with topology.ErrUnknownTopic.
	Fetch(ctx context.Context, id uuid.UUID, name string) error
	// Current asks the leader of the name, so its result has every partition.
	Current(ctx context.Context, name string) (topology.Topic, error)
	Policy(id uuid.UUID) (data.Policy, bool)
}

func (cfg *Config) seesQueue(c core.Caller, name string) bool {
	return cfg.Permits(c, core.OpDescribe, core.ResourceGroup, name)
}

// queueFor returns the words for a queue in an error, which name it only if c may see it.
func (cfg *Config) queueFor(c core.Caller, name string) string {
	if !cfg.seesQueue(c, name) {
		return "a queue"
	}
	return fmt.Sprintf("queue %q", name)
}

func (cfg *Config) newPool(name string, limit int64) *fair.Pool {
	pool := fair.NewPool(name, limit)
	pool.Register(cfg.Registerer)
	return pool
}

func (cfg *Config) newBudget(name string, limit int64) *ledger.Budget {
	budget := ledger.NewBudget(name, limit)
	budget.ByCreator.Register(cfg.Registerer)
	return budget
}

// Service accepts the requests of core.Queues, and stores nothing. It also runs this broker's Coordinator
// and Leader. It is safe for concurrent use.
type Service struct {
	*peers
	Coordinator *Coordinator
	Leader      *Leader

	cached      *catalog.Cache
	waiters     *jobWaiters
	extender    *extender
	held        heldMetrics
	subscribing singleflight.Group
}

// New returns a Service, which serves while Run is running. It subscribes to cfg.Records.
func New(cfg Config) *Service {
	pr := &peers{cfg: cfg}
	pr.tasks.ctx, pr.tasks.stop = context.WithCancel(context.Background())
	memory := cfg.newPool("queue_bytes", cfg.MemoryBytes)
	co := newCoordinator(pr, memory)
	ld := newLeader(pr, memory)
	s := &Service{
		peers:       pr,
		Coordinator: co,
		Leader:      ld,
		held:        newHeldMetrics(ld),
		cached:      catalog.NewCache(cfg.newPool("queue_cached_definitions", catalog.MaxCached), pr.tasks.start),
		waiters:     newJobWaiters(cfg.newPool("queue_job_waits", cfg.MaxJobWaits)),
		extender:    newExtender(pr),
	}
	pr.coordinatorOf = func(queue string) call.Led { return co.catalogs.ShardOf(queue) }
	pr.onChange = s.cached.Forget

	set := call.NewSet(cfg.Self, cfg.Cluster)
	ld.dispatcher = dispatch.New(dispatch.Config{
		Self: cfg.Self, Cluster: cfg.Cluster, Calls: set, Count: ld.countReady,
		Start: s.tasks.start, Registerer: cfg.Registerer,
	})
	ld.keyOrder = ld.newKeyOrder(set)
	pr.calls = calls{
		Set:     set,
		change:  call.New(set, "queues/change", co.handleChange).WithTimeout(call.Timeout + leaderWait),
		find:    call.New(set, "queues/find", co.handleFind),
		define:  call.New(set, "queues/define", ld.handleDefine),
		lease:   call.New(set, "queues/lease", ld.handleLease),
		hurry:   call.New(set, "queues/hurry", ld.rotations.handleHurry),
		settle:  call.New(set, "queues/settle", ld.handleSettle),
		inspect: call.NewQuery(set, "queues/inspect", cfg.Ring, call.InternalLogs, s.handleInspect),
		readers: call.NewQuery(set, "queues/readers", cfg.Ring, call.InternalLogs, co.handleReaders),
		restore: call.New(set, "queues/restore", ld.handleRestore).WithTimeout(restoreTimeout),
		tokens:  call.NewFrom(set, "queues/tokens", co.handleTokens),

		wake:      call.New(set, "queues/wake", s.waiters.handleWake),
		repeat:    call.New(set, "queues/repeat", withReader(ld, ld.handleRepeat)),
		holdOrder: call.NewQuery(set, "queues/hold-order", cfg.Ring, call.Lease, ld.keyOrder.ApplyHold),
	}
	return s
}

// Run serves until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.tasks.start(s.Coordinator.catalogs.Run)
	s.tasks.start(s.Leader.followLeadership)
	s.tasks.start(s.Leader.maintain)
	s.tasks.start(s.held.run)
	s.tasks.start(func(ctx context.Context) {
		for wait.Sleep(ctx, history.KeepInterval) {
			s.Leader.keepHistory(ctx)
		}
	})
	s.tasks.start(func(ctx context.Context) {
		for wait.Sleep(ctx, maintenanceInterval) {
			s.Coordinator.reconcile(ctx)
			s.Leader.audit(ctx)
			s.Leader.confirmReaders(ctx)
		}
	})
	for wait.Sleep(ctx, maintenanceInterval) {
		s.Leader.tick(ctx)
		s.cached.Expire()
		s.Leader.dispatcher.Expire()
	}
	s.tasks.end()
	s.Leader.rates.Close()
	s.Leader.keyOrder.Close()
	return nil
}
