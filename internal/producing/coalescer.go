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
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// CoalescerConfig tunes a Coalescer. Replicator and Router are required; any other zero field means its default.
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
	Logs      LogReader        // where the chunks of producers are read from after a restart; nil: they are not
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
	budget    budget
	workspace budget       // for what request bodies expand to; see recordList
	inFlight  atomic.Int64 // requests, and frames of other brokers, that are in a round
	lent      lent
	alone     bool // the Replicator keeps no batch once it has returned, and needs no time limit

	lanes     atomic.Pointer[lanes]
	made      int      // lanes, ever; of the goroutine of Run, and of NewCoalescer
	sizes     chan int // holds one: how many brokers there are now
	payoffs   payoffs
	keyless   keyless
	producers *producers

	seals chan *chunk   // closed chunks of rounds that fill
	helps chan *sealing // rounds whose last chunks are being sealed

	door  atomic.Pointer[Producer] // that knows idempotency keys; nil until there is one
	tasks tasks
}

// NewCoalescer checks cfg and fills its defaults. It starts nothing.
func NewCoalescer(cfg CoalescerConfig) (*Coalescer, error) {
	if cfg.Replicator == nil || cfg.Router == nil {
		return nil, errors.New("producing: Replicator and Router are required")
	}
	cfg.setDefaults()
	c := &Coalescer{
		cfg:   cfg,
		log:   cfg.Logger.With().Str("component", "producing").Logger(),
		seals: make(chan *chunk, 4*cfg.SealerThreads),
		helps: make(chan *sealing, cfg.SealerThreads),
		sizes: make(chan int, 1),
	}
	_, c.alone = cfg.Replicator.(*alone)
	c.budget.limit = cfg.MemoryBudget
	c.workspace.limit = max(workspaceFactor*cfg.MemoryBudget, minWorkspace)
	c.producers = newProducers(cfg.Logs, c.tasks.start, cfg.Producers, c.log)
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
	idem     *idemMark
	hook     roundHook // called when the round is done, before done closes; may be nil

	conn   *binaryConn // that sent the request, unless it came through another door; put adds the answer to acks
	stream uint16      // of the request, if conn is set
	acks   *ackList    // of conn in the round, set by put

	span span   // set by put
	at   *chunk // used by put
}

// roundHook learns that a round is done. It is called by the round loop, so it must be quick.
type roundHook interface{ roundDone() }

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

// reachable refuses a range that nobody is known to lead, or that is led elsewhere where nothing can be forwarded. While
// a range is between generations its lane holds what is put.
func (c *Coalescer) reachable(start token.Token) error {
	route, ok := c.cfg.Router.Route(start)
	if !ok || !route.Here && !route.Sealed && c.cfg.Forwarder == nil {
		return topology.ErrNotLeader
	}
	return nil
}
