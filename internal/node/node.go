package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/base/ageclock"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups"
	"github.com/skeinmq/skein/internal/consuming/queues"
	"github.com/skeinmq/skein/internal/consuming/queues/dlq"
	"github.com/skeinmq/skein/internal/consuming/queues/push"
	"github.com/skeinmq/skein/internal/consuming/queues/sharegroups"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/access"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag/native"
	"github.com/skeinmq/skein/internal/links"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/metadata/admin"
	"github.com/skeinmq/skein/internal/metadata/growth"
	"github.com/skeinmq/skein/internal/metadata/margins"
	"github.com/skeinmq/skein/internal/metadata/registry"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/replication"
	"github.com/skeinmq/skein/internal/replication/compaction"
	"github.com/skeinmq/skein/internal/replication/scrub"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/schedules"
	"github.com/skeinmq/skein/internal/transactions"
	"github.com/skeinmq/skein/internal/transactions/outbox"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/views/groups"
	"github.com/skeinmq/skein/internal/views/logview"
	"github.com/skeinmq/skein/internal/views/reads"
	"github.com/skeinmq/skein/internal/views/retention"
)

// node holds the components of one broker. Call openNode, serve once, then close.
type node struct {
	cfg      conf.Settings
	version  string
	log      zerolog.Logger
	registry *adminhttp.Registry
	started  time.Time
	run      uuid.UUID        // incarnation: unique to this process start (O15)
	now      func() time.Time // a clock that also advances during suspend (P8)

	wallClock func() time.Time // Config.WallClock
	ages      *ageclock.Clock
	readClock call.Call[call.None, ageclock.Reading]
	reserveFS vfs.FS // Config.ReserveFS

	produceWarnings *admin.ProduceWarnings

	dirLock    *localdb.DirLock // owned by Run
	db         *localdb.DB
	store      *data.Store
	objects    objectstore.Store // nil without an object store
	retention  retention.Guard
	cleaner    *compaction.Cleaner
	archiver   *archive.Archiver
	scrubber   *scrub.Scrubber // nil if disabled
	gossip     interbroker.Gossiper
	endpoints  *kube.Endpoints // nil outside Kubernetes
	replica    *replication.Runner
	owner      *ownership.Runner
	health     *health.Runner
	watch      healthWatch
	events     owner // for replication; set with owner
	members    *lifecycle.Membership
	levels     *lifecycle.Levels
	coalescer  *producing.Coalescer
	producer   *producing.Producer
	catalogue  *topics.Catalogue
	reads      *read.Service
	consumers  *consuming.Service
	lag        *native.Monitor // nil if disabled
	admin      *admin.Admin
	accounts   *auth.Accounts
	core       core.Broker
	listeners  listeners
	guard      *guard.Guard  // nil if authentication is off
	acls       *access.Guard // likewise
	tls        tlsEndpoints
	loaded     chan struct{} // closed once the catalogue is loaded
	rollout    *lifecycle.Rollout
	quorum     quorumWatch
	stopping   atomic.Bool // shutdown has begun, so readiness fails
	files      files
	rejections rejections
	throughput console.Throughput
	broken     chan struct{} // closed when a component below the listeners has stopped
	brokenOnce sync.Once     // closes broken

	kafkaGroups    *kafkagroups.Coordinator
	queues         *queues.Service
	groups         groups.Directory
	deadLetters    *dlq.Service
	shareGroups    *sharegroups.Coordinator
	push           *push.Service
	transactions   *transactions.Coordinator
	txnLogs        *txnlog.Service
	outbox         *outbox.Service
	growth         *growth.Service
	schedules      *schedules.Service
	schemas        *registry.Service
	decoder        *serde.Decoder
	imports        imports
	links          *links.Service
	skipped        margins.Queue
	backups        *backup.Service // nil if no cuts are taken
	commitGate     statelog.Gate
	decommissioner *lifecycle.Decommissioner
	formerReplicas *lifecycle.FormerReplicas

	logs       *logview.Sources
	leadership *reads.Leadership
	isr        *reads.ISR
	leases     *reads.Leases
	starts     *reads.Starts

	calls         *call.Set // of this package, and of those that have no set of their own
	status        call.Call[call.None, topology.BrokerStatus]
	accountsEnd   call.Call[*struct{}, accountsEnd]
	archiveTotals call.Call[*struct{}, archive.Totals]

	archiving archiving

	startedEmpty bool   // the data directory was new at this start
	stopBarrier  func() // Config.StopBarrier

	listen func(addr string) (net.Listener, error)                  // Config.Listen
	dial   func(ctx context.Context, addr string) (net.Conn, error) // Config.Dial

	dialSource func(ctx context.Context, network, addr string) (net.Conn, error) // Config.DialSource
}

// openNode recovers the data directory and binds all ports, without serving. On failure it closes
// everything that it opened.
func openNode(cfg Config, members discovery.Discoverer, lock *localdb.DirLock) (_ *node, err error) {
	n := &node{
		cfg: cfg.Settings, dirLock: lock, version: cfg.Version, stopBarrier: cfg.StopBarrier, objects: cfg.ObjectStore,
		log:     cfg.Logger.With().Int("broker", int(members.Self())).Logger(),
		started: time.Now(), run: uuid.New(), now: replication.BootClock(),
		loaded: make(chan struct{}), broken: make(chan struct{}),
		listen: cfg.Listen, dial: cfg.Dial, dialSource: cfg.DialSource, wallClock: cfg.WallClock, reserveFS: cfg.ReserveFS,
	}
	if n.wallClock == nil {
		n.wallClock = time.Now
	}
	n.registry = adminhttp.NewRegistry(n.diskStalled)
	n.quorum.n = n
	n.watch.fs = cfg.FS
	n.members = &lifecycle.Membership{Discoverer: members, Logger: n.log}
	n.members.Dynamic, _ = members.(*discovery.Members)
	n.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	n.members.RegisterMetrics(n.registry)
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close())
		}
	}()
	if n.files, err = shareFiles(conf.FileLimit()); err != nil {
		return nil, err
	}
	if n.tls, err = loadTLS(&n.cfg, n.component("tls"), n.registry); err != nil {
		return nil, err
	}
	for _, warning := range exposureWarnings(n.cfg) {
		n.log.Warn().Msg(warning)
	}
	for _, step := range n.steps() {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// steps construct the components, in this order.
func (n *node) steps() []func() error {
	return []func() error{
		n.openObjectStore, n.openDisk, n.makeGossip, n.makeAgeClock, n.makeReplication, n.makeOwnership, n.makeHealth, n.makeReads, n.makeWriter, n.makeCatalogue, n.makeTxnLogs,
		n.makeArchiver, n.makeCleaner, n.makeScrubber, n.makeAccounts, n.makeServices, n.makeKafkaGroups, n.makeQueues, n.makeGroups, n.makeImports, n.makeTransactions, n.makeOutbox, n.makeGrowth, n.makeLag, n.makeLifecycle, n.makeCore,
		n.makeSchemas, n.makeLinks, n.makeBackups, n.makeRetention, n.openListeners, n.openKafka, n.openGossip,
	}
}

func (n *node) component(name string) zerolog.Logger {
	return n.log.With().Str("component", name).Logger()
}

// serve runs the broker until ctx ends or a component fails. Components stop in reverse order: the
// broker hands over leadership and drains its listeners, consumers flush their offsets, and then
// the write pipeline, the peer connections and the store stop.
func (n *node) serve(ctx context.Context) error {
	if err := n.catalogue.Load(ctx); ctx.Err() != nil {
		return nil // stopped during startup
	} else if err != nil {
		return err
	}
	close(n.loaded)
	var runs []func(context.Context) error
	for _, l := range n.layers() {
		runs = append(runs, n.essential(parallel(l...)))
	}
	return layered(ctx, append(runs, n.runListeners)...)
}

// layers returns what runs below the listeners. The last layer stops first.
func (n *node) layers() []layer {
	return []layer{
		{n.store.Run, n.watchDatabase, n.tls.reload, n.checkObjectStore, optional(n.endpoints != nil, n.endpoints.Run)},
		{n.replica.Run},
		{n.owner.Run, n.ages.Run, n.health.Run, n.watch.clock.Run, n.runGossip, n.watchRoutes, n.members.Watch},
		{n.awaitStopBarrier},
		{n.logs.Times.Run},
		{n.coalescer.Run},
		{n.txnLogs.Run},
		{n.catalogue.Run, n.accounts.Run, n.consumers.Run, n.kafkaGroups.Run, n.queues.Run, n.transactions.Run, n.outbox.Run, n.growth.Run, n.schemas.Run, optional(n.lag != nil, n.lag.Run), n.sampleThroughput, n.cleaner.Run, n.logs.Retention.Run, n.archiver.Run, n.archiving.logs.Run, n.archiving.claim.Run, optional(n.scrubber != nil, n.scrubber.Run), n.recordMargins, n.formerReplicas.Run},
		{n.producer.Run},
		{n.links.Run, n.deadLetters.Run, n.push.Run, n.schedules.Run},
		{optional(n.backups != nil, n.backups.Run)},
	}
}

// essential wraps a layer that the listeners depend on, so that its end aborts decommissioning.
func (n *node) essential(run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		defer n.brokenOnce.Do(func() { close(n.broken) })
		return run(ctx)
	}
}

// awaitStopBarrier keeps the lower layers running until Config.StopBarrier returns.
func (n *node) awaitStopBarrier(ctx context.Context) error {
	<-ctx.Done()
	if n.stopBarrier != nil {
		n.stopBarrier()
	}
	return nil
}

// close releases the peer ports and the data directory. serve must have returned.
func (n *node) close() error {
	var errs []error
	if n.gossip != nil {
		n.gossip.Close()
	}
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	if n.db != nil {
		errs = append(errs, n.db.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close broker %d: %w", n.members.Self(), err)
	}
	return nil
}

// optional returns run, or for a component that is turned off a function that only waits.
func optional(enabled bool, run func(context.Context) error) func(context.Context) error {
	if enabled {
		return run
	}
	return func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	}
}
