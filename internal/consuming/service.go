package consuming

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/assign"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// env holds the dependencies that all components share. It does not change after New.
type env struct {
	cfg     *Config
	log     zerolog.Logger
	metrics *metrics
	cluster *clusterView
	store   *offsets.Store
	reader  *fetch.Reader
	ledger  *groupLedger
}

// Service assembles the consumer side of a broker and runs its background work. Its exported
// components serve requests. All methods are safe for concurrent use.
type Service struct {
	Coordinator *Coordinator
	Streamer    *Streamer
	Fetcher     *Fetcher
	Admin       *Admin
	Holder      *Holder

	*env
	idle       *idleClock
	settings   *settingsStore
	assigner   *assigner
	feeds      *feedIndex
	commits    *committer
	probes     *prober
	members    *membership
	binder     *binder
	registrar  *registrar
	redelivery *redelivery
	dispatcher *dispatcher
	peers      *forwarder
	acks       *ackRouter
	proxy      *pollProxy
	expiry     *expirer
}

// New validates cfg and returns a Service. It subscribes to cfg.Logs but starts no goroutines.
func New(cfg Config) (*Service, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	e := &env{cfg: &cfg, log: cfg.Logger, cluster: &clusterView{cfg: &cfg, log: cfg.Logger}}
	s := &Service{env: e}
	e.metrics = newMetrics(cfg.Registerer, s)
	e.reader, e.store = newStorage(&cfg, e.metrics)
	e.ledger = newGroupLedger(&cfg, e.store)

	// Each component uses only earlier ones, except that event ids lead back to their stream.
	s.idle = &idleClock{env: e, touched: map[string]struct{}{}}
	s.settings = &settingsStore{env: e}
	s.assigner = &assigner{env: e, assign: assign.Partitions}
	s.feeds = &feedIndex{env: e, rebind: make(chan struct{}, 1)}
	s.commits = &committer{env: e, settings: s.settings, assigner: s.assigner}
	s.probes = &prober{env: e, settings: s.settings, assigner: s.assigner, commits: s.commits}
	s.members = &membership{
		env: e, idle: s.idle, feeds: s.feeds, probes: s.probes, pools: newMemberPools(cfg.MaxConsumers, cfg.Registerer),
		groups: map[string]*group{}, byID: map[consumerKey]*session{}, lastByID: map[string]*session{}, byConn: map[core.Conn]*session{},
		expired: map[core.Conn]*expiredSession{}, disconnected: map[*session]time.Time{}, tombstones: map[consumerKey]tombstone{},
	}
	s.binder = &binder{env: e, feeds: s.feeds, members: s.members}
	s.registrar = &registrar{env: e, members: s.members, binder: s.binder, peerUp: make(chan struct{}, 1)}
	s.redelivery = &redelivery{
		env: e, settings: s.settings, feeds: s.feeds,
		leadershipChanged: make(chan struct{}, 1),
	}
	s.dispatcher = &dispatcher{
		env: e, settings: s.settings, assigner: s.assigner, feeds: s.feeds, commits: s.commits,
		probes: s.probes, binder: s.binder, redelivery: s.redelivery,
	}
	s.peers = &forwarder{env: e, memory: fetch.NewBudget(cfg.ResponseMemory / 2)}
	s.peers.memory.Register(cfg.Registerer, "proxied_read_bytes")
	s.reader.Memory.Register(cfg.Registerer, "read_bytes")
	fair.RegisterMetrics(cfg.Registerer, "catch_up_reads", int64(cap(s.reader.CatchUp)), func() int64 { return int64(len(s.reader.CatchUp)) })
	s.acks = &ackRouter{
		env: e, assigner: s.assigner, commits: s.commits, members: s.members, registrar: s.registrar,
		dispatcher: s.dispatcher, peers: s.peers,
	}
	s.proxy = &pollProxy{
		env: e, assigner: s.assigner, commits: s.commits, binder: s.binder, dispatcher: s.dispatcher,
		peers: s.peers, acks: s.acks,
	}
	s.Admin = &Admin{
		env: e, idle: s.idle, settings: s.settings, assigner: s.assigner, members: s.members,
	}
	s.expiry = &expirer{
		env: e, idle: s.idle, settings: s.settings, members: s.members, redelivery: s.redelivery,
		admin: s.Admin,
	}
	s.Fetcher = &Fetcher{env: e, peers: s.peers}
	s.Streamer = &Streamer{
		env: e, commits: s.commits, probes: s.probes, members: s.members, registrar: s.registrar,
		dispatcher: s.dispatcher, peers: s.peers, fetcher: s.Fetcher,
		open: fair.NewPool("streams", int64(cfg.Streams.Max)), groupStreams: map[string]*groupStream{},
	}
	s.Streamer.open.Register(cfg.Registerer)
	s.Coordinator = &Coordinator{
		env: e, assigner: s.assigner, commits: s.commits, members: s.members, registrar: s.registrar,
		dispatcher: s.dispatcher, acks: s.acks, proxy: s.proxy, admin: s.Admin,
	}
	s.Holder = &Holder{env: e, assigner: s.assigner, commits: s.commits, members: s.members}
	s.commits.events = s.Streamer
	s.Admin.reloads.Store(1)
	cfg.Logs.OnAdvance(s.feeds.advanced)
	return s, nil
}

// Periods of Run.
const (
	sweepInterval  = time.Second           // session expiry, new topics, snapshots and cache saves
	unbindInterval = 10 * time.Second      // check for deleted topics; a fallback for ForgetTopic
	bindInterval   = 50 * time.Millisecond // minimum between checks for new topics, which scan all groups
	finalTimeout   = 10 * time.Second      // for the flush at shutdown
)

func newStorage(cfg *Config, m *metrics) (*fetch.Reader, *offsets.Store) {
	read := fetch.Config{Logs: cfg.Logs, Transactions: cfg.Transactions, Memory: cfg.ResponseMemory, MaxRecordBytes: cfg.MaxRecordBytes}
	read.Archive = cfg.Archive
	if !cfg.Cluster.Standalone {
		read.Remote = cfg.Cluster.Remote
	}
	reader := fetch.NewReader(read)
	return reader, offsets.New(offsets.Config{
		Topics: cfg.Topics, Logs: cfg.Logs, Appender: cfg.Appender, KV: cfg.KV, Leadership: cfg.Leadership,
		Generations: cfg.Cluster.Generations, ReadLog: reader.ReadLog, Standalone: cfg.Cluster.Standalone,
		AppendTimeout: cfg.AppendTimeout, SnapshotAfter: cfg.SnapshotAfter,
		OnWrite: m.offsetWrite, OnSnapshot: m.snapshot, Logger: cfg.Logger,
	})
}

// notify signals c, which has capacity 1, without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// BeforeRetain returns how far retention may move the start of log toward start. Records that
// await redelivery are dead-lettered first.
func (s *Service) BeforeRetain(log topology.LogID, start topology.Offset) topology.Offset {
	return s.redelivery.beforeRetain(log, start)
}

// Wake makes the readers of a log try again.
func (s *Service) Wake(log topology.LogID) { s.feeds.advanced(log, 0) }

// Run flushes commits, expires idle consumers, binds new topics and compacts offsets logs until ctx
// ends. It then flushes the remaining commits and saves the cache. Cancel ctx after the listeners
// have drained and before the Appender stops.
func (s *Service) Run(ctx context.Context) error {
	var spreading sync.WaitGroup
	spreading.Go(func() { s.registrar.run(ctx) })
	spreading.Go(func() { s.settings.run(ctx) })
	spreading.Go(func() { s.redelivery.run(ctx) })
	spreading.Go(func() { s.redelivery.loadRetries(ctx) })
	spreading.Go(func() { s.expiry.run(ctx) })
	spreading.Go(func() { s.ledger.run(ctx) })
	defer spreading.Wait()
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	unbind := time.NewTicker(unbindInterval)
	defer unbind.Stop()
	var (
		commit <-chan time.Time // set while a flush is scheduled
		bind   <-chan time.Time // set while a check for new topics is scheduled
		bound  time.Time        // time of the last such check
	)
	for {
		select {
		case <-ctx.Done():
			return s.shutdown()
		case <-s.store.Dirty():
			if commit == nil {
				commit = time.After(s.cfg.CommitInterval)
			}
		case <-commit:
			commit = nil
			s.store.FlushOrRetry(ctx)
		case <-s.feeds.rebind:
			if bind == nil {
				bind = time.After(time.Until(bound.Add(bindInterval)))
			}
		case <-bind:
			bind = nil
			s.binder.bindNew(ctx)
			bound = time.Now()
		case <-sweep.C:
			s.members.expireIdle()
			s.assigner.rebalanceAfterUpgrade(s.members)
			s.binder.bindNew(ctx)
			s.store.Compact(ctx)
			s.saveCache()
		case <-unbind.C:
			s.binder.unbindDeleted()
		}
	}
}

func (s *Service) saveCache() {
	if err := s.store.SaveCache(); err != nil {
		s.log.Warn().Err(err).Msg("failed to save the offset cache; will retry")
	}
}

func (s *Service) shutdown() error {
	s.cancelParkedPolls()
	ctx, cancel := context.WithTimeout(context.Background(), finalTimeout)
	defer cancel()
	if err := s.store.FlushDirty(ctx); err != nil {
		s.log.Warn().Err(err).Msg("failed to flush committed offsets at shutdown; records will be redelivered")
	}
	if err := s.store.SaveCache(); err != nil {
		return fmt.Errorf("consuming: %w", err)
	}
	return nil
}

// ForgetTopic drops all offsets on a deleted topic. It waits for writes to its offsets logs, so
// that their data can be removed afterwards (T3).
func (s *Service) ForgetTopic(topic uuid.UUID) error {
	for _, f := range s.feeds.byTopic.of(topic) {
		s.feeds.detachIfDeleted(f.sub)
	}
	s.reader.ForgetTopic(topic)
	return s.store.ForgetTopic(topic)
}

// LeadershipChanged reports that the leader or generation of some range has changed. Groups resume
// from their committed offsets, so unacknowledged records are redelivered. It does not block.
func (s *Service) LeadershipChanged() {
	s.Admin.reloads.Store(progressReloads)
	notify(s.redelivery.leadershipChanged)
	s.binder.wakeAll()
	s.reader.WakeAll()
}

// PeerUp reports that a peer has come up. It wakes waiting polls and triggers membership gossip. It
// does not block.
func (s *Service) PeerUp() {
	notify(s.registrar.peerUp)
	s.LeadershipChanged()
}

// reservedMemory returns the bytes reserved for local and proxied responses.
func (s *Service) reservedMemory() int64 { return s.reader.Memory.Used() + s.peers.memory.Used() }

func (s *Service) cancelParkedPolls() {
	for _, ses := range s.members.sessionsByID() {
		ses.parked.cancelAll()
	}
}
