package consuming

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/assign"
	"github.com/skeinmq/skein/internal/consuming/blocked"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/consuming/redelivery"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// env holds the dependencies that all components share. It does not change after New.
type env struct {
	cfg      *Config
	log      zerolog.Logger
	metrics  *metrics
	cluster  *clusterview.View
	reads    *read.Service
	store    *offsets.Store
	reader   *fetch.Reader
	ledger   *groupstate.Ledger
	settings *groupstate.Settings
	keyOrder *keyorder.Gate
	calls    peerCalls
}

// Service assembles the native consumer groups of a broker and runs its background work. Its exported
// components serve requests. All methods are safe for concurrent use.
type Service struct {
	Coordinator *Coordinator
	Streamer    *Streamer
	Admin       *groupadmin.Admin
	Holder      *Holder

	*env
	feeds      *feedIndex
	commits    *committer
	members    *membership
	binder     *binder
	registrar  *registrar
	redelivery *redelivery.Scheduler
	dispatcher *dispatcher
	peers      *forwarder
	acks       *ackRouter
	proxy      *pollProxy
	blocked    *blocked.Service
	expiry     *groupstate.Expirer
}

// New validates cfg and returns a Service. It subscribes to cfg.Logs but starts no goroutines.
func New(cfg Config) (*Service, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	e := &env{cfg: &cfg, log: cfg.Logger, cluster: cfg.Cluster, reads: cfg.Reads, reader: cfg.Reads.Reader}
	s := &Service{env: e}
	e.metrics = newMetrics(cfg.Registerer, s)
	e.store = offsets.New(offsets.Config{
		Topics: cfg.Topics, Logs: cfg.Logs, Appender: cfg.Appender, Background: cfg.Background, KV: cfg.KV, Leadership: cfg.Cluster.Leadership,
		Generations: cfg.Generations, Ring: cfg.Ring, Self: cfg.Cluster.Self, ReadLog: e.reader.ReadLog, IsSoleReplica: cfg.Cluster.IsSoleReplica,
		AppendTimeout: cfg.AppendTimeout, SnapshotAfter: cfg.SnapshotAfter,
		OnWrite: e.metrics.offsetWrite, OnSnapshot: e.metrics.snapshots.Inc, Logger: cfg.Logger,
	})
	calls := call.NewSet(cfg.Cluster.Self, cfg.Cluster.Peers)
	state := groupstate.New(groupstate.Config{
		Cluster: cfg.Cluster, Calls: calls, Store: e.store, KV: cfg.KV,
		Retention: cfg.GroupRetention, IdleTimeout: cfg.IdleTimeout, AppendTimeout: cfg.AppendTimeout,
		MaxOffsets: cfg.MaxOffsets, MaxRetries: cfg.MaxRetries, Now: cfg.Now, Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	e.ledger, e.settings = state.Ledger, state.Settings

	// Each component uses only earlier ones, except that event ids lead back to their stream.
	s.feeds = &feedIndex{env: e, watchers: watchers{byLog: map[topology.LogID][]*feed{}}, rebind: make(chan struct{}, 1)}
	e.keyOrder = s.newKeyOrder(calls)
	s.commits = &committer{env: e}
	s.members = &membership{
		env: e, idle: state.Idle, assign: assign.Partitions, feeds: s.feeds,
		pools:  newMemberPools(cfg.MaxConsumers, cfg.Registerer),
		groups: map[string]*group{}, byID: map[consumerKey]*session{}, byConn: map[core.Conn]*session{},
		expired: map[core.Conn]*expiredSession{}, disconnected: map[*session]time.Time{}, tombstones: map[consumerKey]tombstone{},
	}
	s.binder = &binder{env: e, feeds: s.feeds, members: s.members}
	s.registrar = &registrar{env: e, members: s.members, binder: s.binder, peerUp: make(chan struct{}, 1)}
	s.redelivery = redelivery.New(redelivery.Config{
		Cluster: cfg.Cluster, Store: e.store, Reader: e.reader, Settings: e.settings, DeadLetters: cfg.DeadLetters,
		OnDue: s.feeds.retriesDue, Now: cfg.Now, Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	s.dispatcher = &dispatcher{
		env: e, members: s.members, commits: s.commits, binder: s.binder, redelivery: s.redelivery,
	}
	s.peers = &forwarder{env: e}
	s.acks = &ackRouter{
		env: e, commits: s.commits, members: s.members, registrar: s.registrar,
		dispatcher: s.dispatcher, peers: s.peers,
	}
	s.proxy = &pollProxy{
		env: e, commits: s.commits, binder: s.binder, dispatcher: s.dispatcher,
		peers: s.peers, acks: s.acks,
	}
	s.Admin = groupadmin.New(groupadmin.Config{
		Cluster: cfg.Cluster, Ring: cfg.Ring, Calls: calls, Reads: cfg.Reads, Store: e.store, State: state, Members: s.members,
		KeyOrder: e.keyOrder, Backlog: cfg.Backlog, MaxRetries: cfg.MaxRetries, Now: cfg.Now, Logger: cfg.Logger,
	})
	s.expiry = state.Expirer(s.members)
	s.Streamer = &Streamer{
		env: e, commits: s.commits, members: s.members, registrar: s.registrar,
		dispatcher: s.dispatcher, peers: s.peers, groupStreams: map[string]*groupStream{},
	}
	s.blocked = blocked.New(blocked.Config{
		Cluster: cfg.Cluster, Calls: calls, Store: e.store, State: state, Members: s.members,
		MaxRetries: cfg.MaxRetries, Now: cfg.Now, Registerer: cfg.Registerer, HasConsumed: s.Admin.HasConsumed,
	})
	s.Coordinator = &Coordinator{
		env: e, commits: s.commits, members: s.members, registrar: s.registrar,
		dispatcher: s.dispatcher, acks: s.acks, proxy: s.proxy, blocked: s.blocked,
	}
	s.Holder = &Holder{env: e, members: s.members}
	s.commits.events, e.calls = s.Streamer, s.defineCalls(calls)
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

// BeforeRetain returns how far retention may move the start of log toward start. Records that
// await redelivery are dead-lettered first.
func (s *Service) BeforeRetain(log topology.LogID, start topology.Offset) topology.Offset {
	return s.redelivery.BeforeRetain(log, start)
}

// Wake makes the polls of a log try again.
func (s *Service) Wake(log topology.LogID) { s.feeds.advanced(log, 0) }

// Run flushes commits, expires idle consumers, binds new topics and compacts offsets logs until ctx
// ends. It then flushes the remaining commits and saves the cache. Cancel ctx after the listeners
// have drained and before the Appender stops.
func (s *Service) Run(ctx context.Context) error {
	var spreading sync.WaitGroup
	spreading.Go(func() { s.registrar.run(ctx) })
	spreading.Go(func() { s.settings.Run(ctx) })
	spreading.Go(func() { s.redelivery.Run(ctx) })
	spreading.Go(func() { s.expiry.Run(ctx) })
	spreading.Go(func() { s.ledger.Run(ctx) })
	spreading.Go(func() { s.blocked.Run(ctx) })
	defer spreading.Wait()
	defer s.keyOrder.Close()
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
	return s.store.ForgetTopic(topic)
}

// LeadershipChanged reports that the leader or generation of some range has changed. Groups resume
// from their committed offsets, so unacknowledged records are redelivered. It does not block.
func (s *Service) LeadershipChanged() {
	s.store.LeadershipChanged()
	s.Admin.LeadershipChanged()
	s.redelivery.LeadershipChanged()
	s.binder.wakeAll()
}

// PeerUp reports that a peer has come up. It wakes waiting polls and triggers membership gossip. It
// does not block.
func (s *Service) PeerUp() {
	wait.Signal(s.registrar.peerUp)
	s.LeadershipChanged()
}

func (s *Service) cancelParkedPolls() {
	for _, ses := range s.members.sessionsByID() {
		ses.parked.cancelAll()
	}
}
