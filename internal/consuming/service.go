package consuming

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/consuming/blocked"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/consuming/redelivery"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Service assembles the native consumer groups of a broker and runs its background work. Its exported
// components serve requests. All methods are safe for concurrent use.
type Service struct {
	Coordinator *Coordinator
	Streamer    *Streamer
	Admin       *groupadmin.Admin
	Holder      *leader.Holder

	*env
	calls      *call.Set
	redelivery *redelivery.Scheduler
	expiry     *groupstate.Expirer
}

// env has the parts that Service, Coordinator and Streamer share. It does not change after New.
type env struct {
	cfg      *Config
	log      zerolog.Logger
	cluster  *clusterview.View
	reads    *read.Service
	reader   *fetch.Reader
	store    *offsets.Store
	ledger   *groupstate.Ledger
	settings *groupstate.Settings
	keyOrder *keyorder.Gate
	blocked  *blocked.Service

	members members.Members
	leader  leader.Leader
	proxy   proxy.Proxy
}

// New validates cfg and returns a Service. It subscribes to cfg.Logs but starts no goroutines.
func New(cfg Config) (*Service, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	e := &env{cfg: &cfg, log: cfg.Logger, cluster: cfg.Cluster, reads: cfg.Reads, reader: cfg.Reads.Reader, store: newStore(&cfg)}
	s := &Service{
		Coordinator: &Coordinator{env: e},
		Streamer:    &Streamer{env: e, groupStreams: map[string]*groupStream{}},
		env:         e,
		calls:       call.NewSet(cfg.Cluster.Self, cfg.Cluster.Peers),
	}
	state := groupstate.New(groupstate.Config{
		Cluster: cfg.Cluster, Calls: s.calls, Store: s.store, KV: cfg.KV,
		Retention: cfg.GroupRetention, IdleTimeout: cfg.IdleTimeout, AppendTimeout: cfg.AppendTimeout,
		MaxOffsets: cfg.MaxOffsets, MaxRetries: cfg.MaxRetries, Now: cfg.Now, Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	s.ledger = state.Ledger
	s.settings = state.Settings
	s.keyOrder = s.newKeyOrder(s.calls)
	s.members = members.New(members.Config{
		Cluster: cfg.Cluster, Calls: s.calls, Topics: cfg.Topics, Logs: cfg.Logs, Reader: s.reader, Store: s.store,
		Ledger: s.ledger, Settings: s.settings, Idle: state.Idle, KeyOrder: s.keyOrder,
		Attach: proxy.Attach, CheckGroupName: cfg.CheckGroupName,
		IdleTimeout: cfg.IdleTimeout, RejoinGrace: cfg.RejoinGrace, GossipInterval: cfg.GossipInterval,
		MaxConsumers: cfg.MaxConsumers, MaxTopics: cfg.MaxTopics, MaxRetries: cfg.MaxRetries,
		Now: cfg.Now, Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	s.redelivery = redelivery.New(redelivery.Config{
		Cluster: cfg.Cluster, Store: s.store, Reader: s.reader, Settings: s.settings, DeadLetters: cfg.DeadLetters,
		OnDue: s.members.Notifier.RetriesDue, Now: cfg.Now, Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	s.leader = leader.New(leader.Config{
		Cluster: cfg.Cluster, Calls: s.calls, Topics: cfg.Topics, Logs: cfg.Logs, Reads: cfg.Reads, Store: s.store,
		Ledger: s.ledger, Settings: s.settings, KeyOrder: s.keyOrder, Redelivery: s.redelivery, Members: s.members, Events: s.Streamer,
		MaxRetries: cfg.MaxRetries, ListedBrokers: cfg.ListedBrokers, Now: cfg.Now, Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	s.proxy = proxy.New(proxy.Config{
		Cluster: cfg.Cluster, Calls: s.calls, Forwarder: cfg.Forwarder, Reads: cfg.Reads, Members: s.members, Leader: s.leader,
		AppendTimeout: cfg.AppendTimeout, AckGrace: cfg.AckGrace, Now: cfg.Now, Logger: cfg.Logger,
	})
	s.Holder = s.leader.Holder
	s.Admin = groupadmin.New(groupadmin.Config{
		Cluster: cfg.Cluster, Ring: cfg.Ring, Calls: s.calls, Reads: cfg.Reads, Store: s.store, State: state, Members: s.members.Table,
		KeyOrder: s.keyOrder, Backlog: cfg.Backlog, MaxRetries: cfg.MaxRetries, Now: cfg.Now, Logger: cfg.Logger,
	})
	s.expiry = state.Expirer(s.members.Table)
	s.blocked = blocked.New(blocked.Config{
		Cluster: cfg.Cluster, Calls: s.calls, Store: s.store, State: state, Members: s.members.Table,
		MaxRetries: cfg.MaxRetries, Now: cfg.Now, Registerer: cfg.Registerer, HasConsumed: s.Admin.HasConsumed,
	})
	cfg.Logs.OnAdvance(s.members.Notifier.Advanced)
	return s, nil
}

// newStore returns the offset store, with its metrics.
func newStore(cfg *Config) *offsets.Store {
	with := metric.With(cfg.Registerer)
	writes := with.CounterVec("skein_consume_position_writes_total", "Writes to offsets logs by result: ok, error. One write may hold the offsets of many groups.", "result")
	snapshots := with.Counter("skein_consume_snapshots_total", "Snapshots written to compact offsets logs.")
	countWrite := func(err error) {
		result := "ok"
		if err != nil {
			result = "error"
		}
		writes.WithLabelValues(result).Inc()
	}
	return offsets.New(offsets.Config{
		Topics: cfg.Topics, Logs: cfg.Logs, Appender: cfg.Appender, Background: cfg.Background, KV: cfg.KV, Leadership: cfg.Cluster.Leadership,
		Generations: cfg.Generations, Ring: cfg.Ring, Self: cfg.Cluster.Self, ReadLog: cfg.Reads.Reader.ReadLog, IsSoleReplica: cfg.Cluster.IsSoleReplica,
		AppendTimeout: cfg.AppendTimeout, SnapshotAfter: cfg.SnapshotAfter,
		OnWrite: countWrite, OnSnapshot: snapshots.Inc, Logger: cfg.Logger,
	})
}

// Calls returns the handlers of the calls between brokers.
func (s *Service) Calls() call.Handlers { return s.calls.Calls() }

// Periods of Run.
const (
	sweepInterval  = time.Second           // session expiry, new topics, snapshots and cache saves
	unbindInterval = 10 * time.Second      // check for deleted topics; a fallback for ForgetTopic
	bindInterval   = 50 * time.Millisecond // minimum between checks for new topics, which scan all groups
	finalTimeout   = 10 * time.Second      // for the flush at shutdown
)

// Unread returns what retention asks for the records that groups have not read. It adds a call to calls.
func (s *Service) Unread(calls *call.Set) *offsets.Unread {
	return offsets.NewUnread(s.store, calls, s.cluster.Leaders.Leader)
}

// BeforeRetain returns how far retention may move the start of log toward start. Records that
// await redelivery are dead-lettered first.
func (s *Service) BeforeRetain(log topology.LogID, start topology.Offset) topology.Offset {
	return s.redelivery.BeforeRetain(log, start)
}

// Wake makes the polls of a log try again.
func (s *Service) Wake(log topology.LogID) { s.members.Notifier.Advanced(log, 0) }

// Run flushes commits, expires idle consumers, binds new topics and compacts offsets logs until ctx
// ends. It then flushes the remaining commits and saves the cache. Cancel ctx after the listeners
// have drained and before the Appender stops.
func (s *Service) Run(ctx context.Context) error {
	var spreading sync.WaitGroup
	spreading.Go(func() { s.members.Registrar.Run(ctx) })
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
		case <-s.members.Notifier.Rebind:
			if bind == nil {
				bind = time.After(time.Until(bound.Add(bindInterval)))
			}
		case <-bind:
			bind = nil
			s.members.Binder.BindNew(ctx)
			bound = time.Now()
		case <-sweep.C:
			s.members.Table.ExpireIdle()
			s.members.Binder.BindNew(ctx)
			s.store.Compact(ctx)
			s.saveCache()
		case <-unbind.C:
			s.members.Binder.UnbindDeleted()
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
	s.members.Notifier.TopicDeleted(topic)
	return s.store.ForgetTopic(topic)
}

// LeadershipChanged reports that the leader or generation of some range has changed. Groups resume
// from their committed offsets, so unacknowledged records are redelivered. It does not block.
func (s *Service) LeadershipChanged() {
	s.store.LeadershipChanged()
	s.Admin.LeadershipChanged()
	s.redelivery.LeadershipChanged()
	s.members.Binder.WakeAll()
}

// PeerUp reports that a peer has come up. It wakes waiting polls and triggers membership gossip. It
// does not block.
func (s *Service) PeerUp() {
	s.members.Registrar.PeerUp()
	s.LeadershipChanged()
}

func (s *Service) cancelParkedPolls() {
	for _, ses := range s.members.Table.SessionsByID() {
		ses.Attachment.Cancel()
	}
}

// PartitionsAdded reports that some topic has grown. It does not block.
func (s *Service) PartitionsAdded() {
	s.store.PartitionsAdded()
	s.Admin.PartitionsAdded()
	s.members.Binder.PartitionsAdded()
}

// Subscription returns the group and the topics of a principal's consumer, if it is registered.
func (s *Service) Subscription(principal, id string) (group string, topics []string) {
	ses, err := s.members.Table.Find(members.Key{ID: id, Owner: principal}, nil)
	if err != nil {
		return "", nil
	}
	return ses.Group.Name, slices.Clone(ses.Topics)
}
