package producing

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/memory"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// CoalescerConfig tunes a Coalescer. Replicator, Router, Forwarder, Logs, Known and Learn are required; any other zero field means its default.
type CoalescerConfig struct {
	Replicator Replicator
	Router     Router
	Forwarder  Forwarder        // nil: records for ranges that another broker leads are refused
	Self       topology.Ordinal // this broker
	Size       int              // brokers of the cluster: there is a lane for each range of its ring (R2), until Resize; default 1
	Grows      bool             // there may be other brokers later, although Size is 1
	// Known tells whether a topic lives, by its id; records of one that was deleted meanwhile are refused instead of
	// written (T3). nil: all live. Internal logs are not asked for.
	Known func(topic uuid.UUID) bool
	// Learn asks other brokers for a topic that is not known here, by its id and name: records for it were forwarded.
	// topology.ErrUnknownTopic means that it was deleted or never was. nil: nobody can be asked.
	Learn     func(ctx context.Context, topic uuid.UUID, name string) error
	Logs      dedup.LogReader  // where the chunks of producers are read from after a restart; nil: they are not
	Producers int              // clients that number their batches which are remembered, each in each partition; default 50000
	Now       func() time.Time // clock of append times and of record timestamps; default time.Now

	Linger         time.Duration // longest wait for further requests when several are in flight; default 500µs, negative: none
	ChunkBytes     int           // a chunk closes at this many bytes, not compressed; default 64 KiB
	RoundBytes     int64         // a round that holds this much takes no further request; default 4 MiB
	MemoryBudget   int64         // what requests and rounds may hold, in bytes; default 64 MiB
	ProduceTimeout time.Duration // how long a request waits for a range that is between generations, from when it came; default 4s
	SealerThreads  int           // goroutines that compress closed chunks while the round fills; default GOMAXPROCS

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

func (c *CoalescerConfig) setDefaults() {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Linger == 0 {
		c.Linger = 500 * time.Microsecond
	}
	if c.ChunkBytes <= 0 {
		c.ChunkBytes = 64 << 10
	}
	if c.RoundBytes <= 0 {
		c.RoundBytes = 4 << 20
	}
	if c.MemoryBudget <= 0 {
		c.MemoryBudget = 64 << 20
	}
	if c.ProduceTimeout <= 0 {
		c.ProduceTimeout = 4 * time.Second
	}
	if c.Size <= 0 {
		c.Size = 1
	}
	if c.Producers <= 0 {
		c.Producers = 50000
	}
	if c.SealerThreads <= 0 {
		c.SealerThreads = runtime.GOMAXPROCS(0)
	}
}

// Coalescer gathers records into chunks and writes them in rounds, in a lane for each range of the ring. Use
// NewCoalescer, then Run once. Everything else may be called from any goroutine, also before Run: requests then wait for
// it.
type Coalescer struct {
	cfg       CoalescerConfig
	log       zerolog.Logger
	metrics   *coalescerMetrics
	budget    memory.Budget
	workspace memory.Budget // for what request bodies expand to; see recordList
	inFlight  atomic.Int64  // requests, and frames of other brokers, that are in a round
	lent      lent

	lanes     atomic.Pointer[lanes]
	sizes     chan int // holds one: how many brokers there are now
	payoffs   payoffs
	keyless   keyless
	producers *dedup.Sequences

	seals chan *chunk   // closed chunks of rounds that fill
	helps chan *sealing // rounds whose last chunks are being sealed

	door  atomic.Pointer[Producer] // that knows idempotency keys; nil until there is one
	tasks tasks
}

// NewCoalescer checks cfg and fills its defaults. It starts nothing.
func NewCoalescer(cfg CoalescerConfig) (*Coalescer, error) {
	if cfg.Replicator == nil || cfg.Router == nil || cfg.Forwarder == nil || cfg.Logs == nil || cfg.Known == nil || cfg.Learn == nil {
		return nil, errors.New("producing: Replicator, Router, Forwarder, Logs, Known and Learn are required")
	}
	cfg.setDefaults()
	c := &Coalescer{
		cfg:   cfg,
		log:   cfg.Logger.With().Str("component", "producing").Logger(),
		seals: make(chan *chunk, 4*cfg.SealerThreads),
		helps: make(chan *sealing, cfg.SealerThreads),
		sizes: make(chan int, 1),
	}
	c.budget.Limit = cfg.MemoryBudget
	c.workspace.Limit = max(workspaceFactor*cfg.MemoryBudget, minWorkspace)
	c.producers = dedup.NewSequences(cfg.Logs, c.tasks.start, cfg.Producers, c.log)
	c.metrics = newCoalescerMetrics(cfg.Registerer, &c.budget, &c.workspace, c.producers)
	c.lanes.Store(&lanes{})
	c.relane(cfg.Size)
	return c, nil
}

// Run writes rounds until ctx ends. Then it refuses further requests, writes what it has taken, and returns nil.
func (c *Coalescer) Run(ctx context.Context) error {
	var sealers sync.WaitGroup
	stop := make(chan struct{})
	for range c.cfg.SealerThreads {
		sealers.Go(func() { c.sealUntil(stop) })
	}
	c.runLanes(ctx)
	c.tasks.end()
	close(stop)
	sealers.Wait()
	return nil
}

// write is the records of one request for one log, and where they went.
type write struct {
	place
	records  []recordbatch.Record
	bytes    int64       // size of records, about
	now      int64       // append time, ms
	held     int64       // bytes of the budget that go over to the round
	source   *recordList // if set, its reservation for the encoded records moves to the round
	requests int         // 1, or 0 for a further log of a request counted already
	idem     *dedup.Mark
	claim    *dedup.Claim // if set, resolved before the group commit is reported as done

	stream *core.AppendStream // set for an asynchronous append
	tag    uint32
	acks   *ackList // set by put if stream is

	span span   // set by put
	at   *chunk // used by put
}

// put adds the records of w, at least one, to the round that fills in the lane of its range. It does not wait for the
// write: w.span.done does. Calls for one log from one goroutine keep their order. The records are copied.
//
// Errors: topology.ErrShuttingDown. Then nothing was added and w.held is still the caller's.
func (c *Coalescer) put(w *write) error {
	for {
		if err := c.lane(w.start).put(w); !errors.Is(err, errRetired) {
			return err
		}
	}
}

// now is the append time of a request, in ms.
func (c *Coalescer) now() int64 { return c.cfg.Now().UnixMilli() }

// checkLeader rejects a group whose range has no known leader. A range between generations passes,
// and its pipeline holds the records.
func (c *Coalescer) checkLeader(g *group) error {
	if g.anywhere {
		return nil
	}
	if _, ok := c.cfg.Router.Route(g.w.start); !ok {
		return errNoLeader(topology.ErrNotLeader, int64(g.token))
	}
	return nil
}

// putGroup queues the records of g, and picks a partition if they have no key.
func (c *Coalescer) putGroup(g *group, t *topology.Topic) error {
	if g.anywhere {
		return c.putAnywhere(&g.w, t)
	}
	return c.put(&g.w)
}

// Budget returns the produce memory budget, which transports charge for request bodies.
func (c *Coalescer) Budget() *memory.Budget { return &c.budget }

// OnAppended tells of a chunk that is in a log of this broker now or has been given its place there, whether this broker
// leads it or follows. h is that of the batch. Calls for one log come in the order of their offsets.
func (c *Coalescer) OnAppended(log topology.LogID, h recordbatch.Header, _ []byte) {
	c.producers.Appended(log, h)
	if h.Idempotent() {
		if p := c.door.Load(); p != nil {
			p.idem.Appended(log, h)
		}
	}
}

// OnCut tells that a log of this broker ends at end now: what it held above is gone.
func (c *Coalescer) OnCut(log topology.LogID, end topology.Offset) {
	c.producers.Truncate(log, end)
	if p := c.door.Load(); p != nil {
		p.idem.Truncate(log, end)
	}
}
