package producing

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// CoalescerConfig configures a Coalescer. Replicator, Router, Forwarder, Logs, Known and Learn are required; any other zero field means its default.
type CoalescerConfig struct {
	Replicator Replicator
	Router     Router
	Forwarder  Forwarder
	PeerUp     func(topology.Ordinal) bool // must not block; nil means that all peers are up
	Near       func(topology.Ordinal) bool // the leaders that keyless records prefer; must not block; nil means all
	Self       topology.Ordinal            // this broker
	Size       int                         // initial number of brokers, each range getting a pipeline (R2); default 1
	Grows      bool                        // brokers may join later even if Size is 1
	// Replicas enforces min.insync.replicas. If it is nil, a majority is enough for every topic.
	Replicas Replicas
	// Known reports whether a topic exists. Records of a deleted topic are rejected (T3). It is not
	// called for internal logs.
	Known func(topic uuid.UUID) bool
	// Creator returns the principal that created a topic, if known. It may be nil, and must not block.
	Creator func(topic uuid.UUID) string
	// Committed is told of the batches that this broker commits as the leader of a partition, if their
	// highest timestamps are known without decoding. It may be nil, and must not block.
	Committed func(log topology.LogID, h recordbatch.Header, maxTimestamp int64)
	// Learn fetches an unknown topic from other brokers. topology.ErrUnknownTopic means that it was
	// deleted or never existed.
	Learn     func(ctx context.Context, topic uuid.UUID, name string) error
	Logs      dedup.LogReader  // source of deduplication state after a restart or failover
	Producers int              // producer and partition pairs tracked for deduplication; default 50000
	Now       func() time.Time // clock for append times and default timestamps; default time.Now

	Linger         time.Duration // longest wait to fill a group commit under load; default 500µs, negative disables
	BatchBytes     int           // uncompressed size at which a batch closes; default 64 KiB
	CommitBytes    int64         // size at which a group commit closes; default 4 MiB
	OverlapBytes   int64         // of the full group commits that a range has in flight; default 8 MiB
	MemoryBudget   int64         // bytes for request bodies and pending writes; default 64 MiB
	MemoryReserve  int64         // added to MemoryBudget, without enlarging the other pools
	Arriving       *fair.Pool    // bodies that MemoryBudget does not count yet, for the metrics; may be nil
	ProduceTimeout time.Duration // how long after its arrival a request waits for a writable range; default 4s
	SealerThreads  int           // goroutines that compress closed batches; default GOMAXPROCS

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

func (c *CoalescerConfig) setDefaults() {
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Linger = cmp.Or(c.Linger, 500*time.Microsecond)
	c.BatchBytes = cmp.Or(c.BatchBytes, 64<<10)
	c.CommitBytes = cmp.Or(c.CommitBytes, 4<<20)
	c.OverlapBytes = cmp.Or(c.OverlapBytes, 8<<20)
	c.MemoryBudget = cmp.Or(c.MemoryBudget, 64<<20)
	c.ProduceTimeout = cmp.Or(c.ProduceTimeout, 4*time.Second)
	c.Size = cmp.Or(c.Size, 1)
	c.Producers = cmp.Or(c.Producers, 50000)
	c.SealerThreads = cmp.Or(c.SealerThreads, runtime.GOMAXPROCS(0))
}

// Coalescer gathers records into batches and writes them in group commits, with one pipeline per
// range. Call Run once. All other methods are safe for concurrent use, and writes queued before Run
// wait for it.
type Coalescer struct {
	cfg      CoalescerConfig
	log      zerolog.Logger
	metrics  *coalescerMetrics
	inFlight atomic.Int64 // requests and forwarded frames in group commits
	lent     lentBuffers
	fast     fastCommits

	// The memory pools, in the order that memory.go defines.
	budget        memory.Budget
	workspace     memory.Budget
	leaderRecords *leaderPool
	leaderBatches *leaderPool

	pipelines atomic.Pointer[pipelineSet]
	rings     chan []token.Range // from SetRanges; capacity 1
	payoffs   payoffs
	keyless   stickyPartitions
	sequences *dedup.Sequences
	untimely  untimelyBatches

	seals    chan *batch   // closed batches to seal
	sealJobs chan *sealJob // group commits whose last batches are being sealed

	producer atomic.Pointer[Producer] // owns the idempotency keys; nil before NewProducer
	tasks    *tasks
}

// NewCoalescer checks cfg and fills its defaults. It starts nothing.
func NewCoalescer(cfg CoalescerConfig) (*Coalescer, error) {
	if cfg.Replicator == nil || cfg.Router == nil || cfg.Forwarder == nil || cfg.Logs == nil || cfg.Known == nil || cfg.Learn == nil {
		return nil, errors.New("producing: Replicator, Router, Forwarder, Logs, Known and Learn are required")
	}
	cfg.setDefaults()
	c := &Coalescer{
		cfg:      cfg,
		log:      cfg.Logger.With().Str("component", "producing").Logger(),
		seals:    make(chan *batch, 4*cfg.SealerThreads),
		sealJobs: make(chan *sealJob, cfg.SealerThreads),
		rings:    make(chan []token.Range, 1),
		lent:     lentBuffers{out: map[*byte]*memory.Buffer{}},
		payoffs:  payoffs{topics: topicCache[recordbatch.Payoff]{}},
		keyless:  stickyPartitions{topics: topicCache[[2]stickyPartition]{}},
		tasks:    newTasks(),
	}
	c.fast.origin = time.Now()
	c.budget.Limit = cfg.MemoryBudget + cfg.MemoryReserve
	c.workspace.Limit = max(workspaceFactor*cfg.MemoryBudget, minWorkspace)
	c.leaderRecords = newLeaderPool(cfg.Registerer, "leader_record_bytes", cfg.MemoryBudget)
	c.leaderBatches = newLeaderPool(cfg.Registerer, "leader_batch_bytes", cfg.MemoryBudget)
	c.sequences = dedup.NewSequences(cfg.Logs, c.tasks.start, cfg.Producers, c.log)
	c.sequences.Keys = c.keys
	c.sequences.Creator = cfg.Creator
	c.sequences.Register(cfg.Registerer)
	c.metrics = newCoalescerMetrics(cfg.Registerer, c.heldBytes, &c.workspace, c.sequences)
	c.pipelines.Store(&pipelineSet{})
	c.rebuildPipelines(token.Ranges(cfg.Size))
	return c, nil
}

// Run writes group commits until ctx ends. It then rejects new writes, finishes the queued ones and
// returns nil.
func (c *Coalescer) Run(ctx context.Context) error {
	var sealers sync.WaitGroup
	stop := make(chan struct{})
	for range c.cfg.SealerThreads {
		sealers.Go(func() { c.runSealer(stop) })
	}
	c.runPipelines(ctx)
	c.tasks.end()
	close(stop)
	sealers.Wait()
	return nil
}

// write holds the records of one request for one log.
type write struct {
	destination
	records  []recordbatch.Record
	bytes    int64        // approximate size of records
	now      int64        // append time, ms
	held     int64        // bytes of the budget that move to the group commit
	source   *recordList  // if set, its reservation for the encoded records moves to the group commit
	requests int          // 1 for a request's first write, 0 for the others
	spread   bool         // see core.AppendRequest.SpreadKeyless
	mark     *dedup.Mark  // if set, its time replaces core.NoTimestamp
	claim    *dedup.Claim // if set, resolved before the group commit is reported as done

	isForwarded bool // by another broker
	background  bool // see BackgroundAppender
	placedWith  int  // see batch.placedWith

	stream *core.AppendStream // set for an asynchronous append
	tag    uint32
	acks   *ackList // set by put if stream is

	span span        // set by put
	list *logBatches // that put adds the records to
	at   *batch      // the batch that put is filling
}

// put copies the records of each write, at least one, into the filling group commit of their range. Wait
// on its span for the outcome. Calls from one goroutine keep their order within a log.
//
// Adjacent writes for one range join one group commit. Those for one destination share a batch,
// regardless of its size.
//
// After topology.ErrShuttingDown, a write without a span was not added, and the caller still owns its held.
func (c *Coalescer) put(writes ...*write) error {
	for len(writes) > 0 {
		pipelines := c.pipelines.Load()
		pl := pipelines.of(writes[0].start)
		n := 1
		for n < len(writes) && pipelines.of(writes[n].start) == pl {
			n++
		}
		err := pl.put(writes[:n])
		if err == nil {
			writes = writes[n:]
		} else if !errors.Is(err, errRetired) {
			return err
		}
	}
	return nil
}

// now returns the append time in ms.
func (c *Coalescer) now() int64 { return c.cfg.Now().UnixMilli() }

// checkLeader rejects a group whose range has no known leader. A range between generations passes,
// and its pipeline holds the records.
func (c *Coalescer) checkLeader(g *partitionGroup) error {
	if g.keyless {
		return nil
	}
	if _, ok := c.cfg.Router.Route(g.w.start); !ok {
		return errNoLeader(topology.ErrNotLeader, int64(g.token))
	}
	return nil
}

// putGroup queues the records of g, and picks a partition if they have no key.
func (c *Coalescer) putGroup(g *partitionGroup, t *topology.Topic) error {
	if g.keyless {
		return c.putKeyless(&g.w, t)
	}
	return c.put(&g.w)
}

// Budget returns the produce memory budget, which transports charge for request bodies.
func (c *Coalescer) Budget() *memory.Budget { return &c.budget }

// OnAppended reports a batch that was assigned its offsets in a local log, on a leader or a
// follower. Calls for one log must be in offset order.
func (c *Coalescer) OnAppended(log topology.LogID, h recordbatch.Header, _ []byte) {
	c.sequences.Appended(log, h)
	if h.Idempotent() {
		if p := c.producer.Load(); p != nil {
			p.keys.Appended(log, h)
			p.sharedKeys.Appended(log, h)
		}
	}
}

// keys returns the idempotency keys of the Producer, once there is one.
func (c *Coalescer) keys() []*dedup.Keys {
	p := c.producer.Load()
	if p == nil {
		return nil
	}
	return []*dedup.Keys{p.keys, p.sharedKeys}
}

// OnTruncated reports that a local log was truncated at end.
func (c *Coalescer) OnTruncated(log topology.LogID, end topology.Offset) {
	c.sequences.Truncate(log, end)
	if p := c.producer.Load(); p != nil {
		p.keys.Truncate(log, end)
		p.sharedKeys.Truncate(log, end)
	}
}

// awaitLeader returns the route of start's range. While the range is between generations it waits
// until deadline, and then fails with topology.ErrUnavailable. It fails with topology.ErrNotLeader
// if no generation is known.
func (c *Coalescer) awaitLeader(ctx context.Context, start token.Token, deadline time.Time) (topology.Route, error) {
	for held := false; ; held = true {
		changed := c.cfg.Router.Changed()
		route, ok := c.cfg.Router.Route(start)
		if !ok {
			return route, topology.ErrNotLeader
		}
		if !route.Sealed && (route.Here || route.Generation.Leader != c.cfg.Self) {
			return route, nil
		}
		if !held {
			c.metrics.held.Inc()
		}
		left := time.Until(deadline)
		if left <= 0 || ctx.Err() != nil {
			return route, errBetweenGenerations(&destination{start: start})
		}
		wait.For(changed, min(maxRetryDelay, left))
	}
}
