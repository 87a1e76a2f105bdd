// Package queues serves work queues: groups whose workers lease single records (Q1-Q13). HTTP workers,
// Kafka share groups and push all use this one engine.
//
// A queue has two kinds of state, both on statelog:
//
//   - Its definition is in package catalog, at the leader of the partition of topology.QueuesTopic
//     that its name selects. That coordinator copies each change to the ledgers (definitions.go).
//   - Its unsettled records are in package ledger, at the leader of each data partition. Delivery needs
//     only that leader (take.go, settle.go).
//
// Any broker accepts a request and calls those leaders. A feed tracks which of a leader's partitions
// may have work, and package dispatch decides which leader a receive asks.
package queues

import (
	"context"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/queues/catalog"
	"github.com/skeinmq/skein/internal/consuming/queues/dispatch"
	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/consuming/queues/ratelimit"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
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
	Topics      Topics
	Records     clusterview.Logs // as consumers see them
	Reads       *read.Service
	DeadLetters deadletter.Writer
	MemoryBytes int64 // for definitions and entries; parked entries and surveys each get as much, and marks half

	// HasLogs reports whether this broker stores any log with the given topic ID.
	HasLogs func(uuid.UUID) bool
	// TopicDeleted is false for a topic that this broker has not heard of yet.
	TopicDeleted func(uuid.UUID) bool
	// AdmitWrite returns an error if this broker's disk has no space for n more bytes of records.
	AdmitWrite func(n int64) error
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
	Policy(id uuid.UUID) (data.Policy, bool)
}

// Service implements core.Queues and core.QueueLeases. It is safe for concurrent use.
type Service struct {
	cfg             Config
	catalogs        *statelog.Driver[*catalog.Machine]
	cached          *catalog.Cache
	memory, cache   *fair.Pool
	parked, surveys *ledger.Budget
	outcomes        *ledger.Budget
	seen            seenWorkers
	retaining       prometheus.Gauge
	calls

	unfinished chan struct{} // wakes maintain
	tasks      tasks
	partitions partitionSet
	feeds      feedSet
	dispatcher *dispatch.Dispatcher
	rotations  rotations
	rates      *ratelimit.Gate
	pulls      singleflight.Group
}

// calls are the calls between brokers (docs/internals/interbroker.md).
type calls struct {
	*call.Set
	change  call.Call[changeRequest, changeResult]
	find    call.Call[string, *catalog.Definition]
	define  call.Call[defineRequest, call.None]
	lease   call.Call[leaseRequest, leaseResult]
	hurry   call.Call[rotatingMember, call.None]
	settle  call.Call[settleRequest, []int]
	inspect call.Call[inspectRequest, inspection]
	readers call.Call[[]string, readers]
	restore call.Call[restoreRequest, call.None]
	tokens  call.Call[ratelimit.Request, ratelimit.Grant]
}

// New returns a Service, which serves while Run is running. It subscribes to cfg.Records.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, memory: fair.NewPool("queue_bytes", cfg.MemoryBytes), cache: fair.NewPool("queue_cache_bytes", cfg.Reads.Reader.Memory.Limit/4)}
	s.memory.Register(cfg.Registerer)
	s.cache.Register(cfg.Registerer)
	s.parked = ledger.NewBudget("queue_parked_bytes", cfg.MemoryBytes)
	s.parked.ByCreator.Register(cfg.Registerer)
	s.surveys = ledger.NewBudget("queue_survey_bytes", cfg.MemoryBytes)
	s.surveys.ByCreator.Register(cfg.Registerer)
	s.outcomes = ledger.NewBudget("queue_outcome_bytes", cfg.MemoryBytes/2)
	s.outcomes.ByCreator.Register(cfg.Registerer)
	s.seen.byKey = map[workerKey]*seenWorker{}
	s.seen.pool = fair.NewPool("queue_workers", maxSeenWorkers)
	s.seen.pool.Register(cfg.Registerer)
	s.retaining = metric.With(cfg.Registerer).Gauge("skein_queue_retaining_partitions",
		"Partitions led by this broker whose retention waits for a queue's unsettled jobs.")
	s.unfinished = make(chan struct{}, 1)
	s.tasks.ctx, s.tasks.stop = context.WithCancel(context.Background())
	cacheSlots := fair.NewPool("queue_cached_definitions", catalog.MaxCached)
	cacheSlots.Register(cfg.Registerer)
	s.cached = catalog.NewCache(cacheSlots, s.tasks.start)
	s.partitions.open = map[topology.LogID]*partition{}
	s.feeds.cluster, s.feeds.self, s.feeds.topics = cfg.Cluster, cfg.Self, map[uuid.UUID]*topicFeeds{}
	s.catalogs = statelog.New(cfg.Config, statelog.Spec[*catalog.Machine]{
		Name: feature, Level: topology.Level5, Topic: topology.QueuesTopic,
		New: func(topology.Partition) *catalog.Machine { return catalog.New(s.memory, minLogBytes) },
	})
	set := call.NewSet(cfg.Self, cfg.Cluster)
	s.dispatcher = dispatch.New(dispatch.Config{
		Self: cfg.Self, Cluster: cfg.Cluster, Calls: set, FeatureLevel: cfg.FeatureLevel, Count: s.countReady,
		Start: s.tasks.start, Stopping: s.tasks.ctx.Done(), Registerer: cfg.Registerer,
	})
	s.calls = calls{
		Set:     set,
		change:  call.New(set, "queues/change", s.handleChange).WithTimeout(call.Timeout + leaderWait),
		find:    call.New(set, "queues/find", s.handleFind),
		define:  call.New(set, "queues/define", s.handleDefine),
		lease:   call.New(set, "queues/lease", s.handleLease),
		hurry:   call.New(set, "queues/hurry", s.rotations.handleHurry),
		settle:  call.New(set, "queues/settle", s.handleSettle),
		inspect: call.New(set, "queues/inspect", s.handleInspect),
		readers: call.New(set, "queues/readers", s.handleReaders),
		restore: call.New(set, "queues/restore", s.handleRestore).WithTimeout(restoreTimeout),
		tokens:  call.NewFrom(set, "queues/tokens", s.handleTokens),
	}
	s.rates = ratelimit.NewGate(s.askTokens, s.feeds.mark)
	cfg.Records.OnAdvance(func(log topology.LogID, _ topology.Offset) { s.feeds.mark(log, "") })
	return s
}

// Run serves until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.tasks.start(s.catalogs.Run)
	s.tasks.start(s.followLeadership)
	s.tasks.start(s.maintain)
	s.tasks.start(func(ctx context.Context) {
		for wait.Sleep(ctx, maintenanceInterval) {
			s.reconcile(ctx)
			s.audit(ctx)
			s.confirmReaders(ctx)
		}
	})
	for wait.Sleep(ctx, maintenanceInterval) {
		for _, pt := range s.partitions.all() {
			pt.expireCursors(false)
			pt.restores.expire()
		}
		s.updateFloors(ctx)
		s.seen.expire()
		s.cached.Expire()
		s.feeds.dropDeleted(s.cfg.TopicDeleted)
		s.feeds.expire()
		s.dispatcher.Expire()
	}
	s.tasks.end()
	s.rates.Close()
	return nil
}

// check rejects a request for a queue that cannot exist.
func (s *Service) check(queue string) error {
	if err := topology.RequireLevel(s.cfg.FeatureLevel(), topology.Level5, feature); err != nil {
		return err
	}
	if topology.CheckKafkaGroupID(queue) != nil {
		return topology.CheckName("queue", queue)
	}
	return nil
}

// topicRef names a topic in a call between brokers.
type topicRef struct {
	Topic   string    `json:"topic,omitempty"`
	TopicID uuid.UUID `json:"id"`
}

// topic asks other brokers for a topic that is named but unknown. topology.ErrUnknownTopic then means
// that it is deleted.
func (s *Service) topic(ctx context.Context, ref topicRef) (*topology.Topic, error) {
	t, ok := s.cfg.Topics.ByID(ref.TopicID)
	if !ok && ref.Topic != "" {
		if err := s.cfg.Topics.Fetch(ctx, ref.TopicID, ref.Topic); err != nil {
			return nil, err
		}
		t, ok = s.cfg.Topics.ByID(ref.TopicID)
	}
	if !ok || t.ID != ref.TopicID { // the ID of a companion also finds its topic
		return nil, topology.ErrUnknownTopic
	}
	return &t, nil
}

// tasks owns the goroutines that requests start.
type tasks struct {
	ctx  context.Context
	stop context.CancelFunc
	mu   sync.Mutex // orders start and end
	wg   sync.WaitGroup
}

// start runs fn until the Service stops, and returns false if it has stopped.
func (t *tasks) start(fn func(context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.wg.Go(func() { fn(t.ctx) })
	return true
}

func (t *tasks) end() {
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	t.wg.Wait()
}
