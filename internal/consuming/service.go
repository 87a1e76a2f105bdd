package consuming

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/assign"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// Config configures a Service. Topics, Logs, Appender, KV, Leadership and Cluster are required; any
// other zero field selects its default.
type Config struct {
	Topics     offsets.Topics
	Logs       Logs
	Appender   offsets.Appender
	KV         offsets.KV // keys begin with p/, r/ or a/
	Leadership offsets.Leadership
	Cluster    Cluster
	// DeadLetters takes what is refused too often; nil: it waits.
	DeadLetters DeadLetters
	// GroupRetention is how long a group without members is kept; 0 means forever.
	GroupRetention time.Duration
	// FeatureLevel returns the cluster's feature level; nil means the latest.
	FeatureLevel func() topology.FeatureLevel

	IdleTimeout    time.Duration    // a consumer without a request for this long leaves; default 2m
	RejoinGrace    time.Duration    // how long the partitions of a consumer wait for it whose connection closed; default: not at all
	MaxWait        time.Duration    // longest wait of a poll or read for data; default 30s
	MaxBytes       int              // bytes of records in an answer, unless it asks for less; default 2 MiB
	MaxRecords     int              // records in an answer, unless it asks for less; default 100,000
	CommitInterval time.Duration    // how long commits of polls are gathered before they are written; default 200ms
	AnswerMemory   int64            // budget for responses, and half as much again for proxied ones; default 64 MiB
	MaxRecordBytes int              // of topics without their own limit; default 1 MiB
	MaxConsumers   int              // registrations at one time; default 20,000
	MaxTopics      int              // topics of one registration; default 10,000
	AppendTimeout  time.Duration    // a commit that is not durable by then has an unknown outcome; default 10s
	HoldTimeout    time.Duration    // how long a seek waits for a leader, and a registration for most brokers; default 4s
	SnapshotAfter  int              // records in a positions log after which it is written anew; default 4,096
	MemberInterval time.Duration    // between tellings of members to the other brokers; default 3s, or less where IdleTimeout is short
	MaxRetries     int              // records of a group and partition that wait to be delivered again; default 1,000
	TellTimeout    time.Duration    // how long a registration waits until the other brokers know it; default 1s
	AckGrace       time.Duration    // how long a poll of another broker waits for the ack of what a third one handed on; default 500ms
	Now            func() time.Time // default time.Now

	Logger     zerolog.Logger        // the zero Logger discards
	Registerer prometheus.Registerer // nil: no metrics

	Streams StreamConfig
}

func (c *Config) fill() error {
	if c.Topics == nil || c.Logs == nil || c.Appender == nil || c.KV == nil || c.Leadership == nil {
		return fmt.Errorf("consuming: Topics, Logs, Appender, KV and Leadership are required")
	}
	if cl := c.Cluster; cl.Lease == nil || cl.Leaders == nil || cl.Begins == nil || cl.Peers == nil || cl.Forwarder == nil || cl.Remote == nil || cl.Gossiper == nil {
		return fmt.Errorf("consuming: all fields of Cluster are required")
	}
	setDefault(&c.IdleTimeout, 2*time.Minute)
	setDefault(&c.MaxWait, 30*time.Second)
	setDefault(&c.MaxBytes, 2<<20)
	setDefault(&c.MaxRecords, 100_000)
	setDefault(&c.CommitInterval, 200*time.Millisecond)
	setDefault(&c.AnswerMemory, 64<<20)
	setDefault(&c.MaxRecordBytes, 1<<20)
	setDefault(&c.MaxConsumers, 20_000)
	setDefault(&c.MaxTopics, 10_000)
	setDefault(&c.AppendTimeout, 10*time.Second)
	setDefault(&c.HoldTimeout, 4*time.Second)
	setDefault(&c.SnapshotAfter, 4096)
	setDefault(&c.MemberInterval, min(3*time.Second, c.IdleTimeout/4))
	setDefault(&c.TellTimeout, time.Second)
	setDefault(&c.AckGrace, 500*time.Millisecond)
	c.Streams.fill()
	setDefault(&c.MaxRetries, 1000)
	if c.FeatureLevel == nil {
		c.FeatureLevel = func() topology.FeatureLevel { return topology.LatestLevel }
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return nil
}

func setDefault[T ~int | ~int64](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}

// Service serves the consumers of one broker. Use New, Register, then Run. All methods may be called from any goroutine.
type Service struct {
	cfg       Config
	log       zerolog.Logger
	metrics   *metrics
	positions *offsets.Store
	feeds     feeds
	streams   atomic.Int64  // that are open
	turns     atomic.Uint32 // of parts of streams
	lastTurn  atomic.Int64  // of polls of other brokers
	damage    once
	assign    func(topic string, partitions int, members []string) []int32 // assign, but for tests

	ledChanged chan struct{} // one element when this broker may lead what it did not
	settings   knownSettings
	activity   groupActivity
	settingsMu sync.Mutex // held while settings of a group are changed, until that is written

	progressLooks atomic.Int32 // that Progress still takes at all that is led here

	unbound     atomic.Int64 // subscriptions that are not bound
	reader      *fetch.Reader
	proxyMemory *fetch.Budget // for responses of peers; separate, so that brokers never wait for each other in a cycle
	rebind      chan struct{} // one element when a topic may have come to exist
	peerUp      chan struct{} // one element when another broker has come up

	mu           sync.RWMutex
	stateless    map[string]*session     // under mu: by consumer id
	conns        map[core.Conn]*session  // under mu
	lapsed       map[core.Conn]*lapsed   // under mu: connections that are not in conns any more
	groups       map[string]*group       // under mu: those with members
	away         map[*session]time.Time  // under mu: whose connection closed, until when their partitions wait for them
	tombs        map[string]tomb         // under mu: by consumer id, goodbyes to any broker; in a cluster only
	groupStreams map[string]*groupStream // under mu: by group and consumer
}

// New checks cfg and makes a Service. It listens to cfg.Logs from now on, and starts nothing.
func New(cfg Config) (*Service, error) {
	if err := cfg.fill(); err != nil {
		return nil, err
	}
	s := &Service{
		cfg:        cfg,
		log:        cfg.Logger,
		assign:     assign.Partitions,
		rebind:     make(chan struct{}, 1),
		peerUp:     make(chan struct{}, 1),
		ledChanged: make(chan struct{}, 1),
		stateless:  map[string]*session{},
		conns:      map[core.Conn]*session{},
		lapsed:     map[core.Conn]*lapsed{},
		groups:     map[string]*group{},
		away:       map[*session]time.Time{},
		tombs:      map[string]tomb{},
	}
	s.proxyMemory = fetch.NewBudget(cfg.AnswerMemory / 2)
	s.activity.touched = map[string]struct{}{}
	s.progressLooks.Store(1)
	s.metrics = newMetrics(cfg.Registerer, s)
	s.reader, s.positions = newStorage(&cfg, s.metrics)
	cfg.Logs.OnAdvance(s.advanced)
	return s, nil
}

// Periods of Run.
const (
	sweepInterval  = time.Second           // expiry, new topics, views, snapshots
	unbindInterval = 10 * time.Second      // topics that are gone: ForgetTopic tells sooner
	bindInterval   = 50 * time.Millisecond // new topics at the earliest, since looking for them costs a look at all groups
	finalTimeout   = 10 * time.Second      // for what is left to write at the end
)

// Run writes the commits of polls, lets idle consumers go, binds consumers to topics that come to exist, and keeps the
// views and positions logs small, until ctx ends. Then it writes the commits that are left and the views. End ctx after
// the doors are drained and before the Appender stops.
func (s *Service) Run(ctx context.Context) error {
	var spreading sync.WaitGroup
	spreading.Go(func() { s.spread(ctx) })
	spreading.Go(func() { s.spreadSettings(ctx) })
	spreading.Go(func() { s.watchRetries(ctx) })
	spreading.Go(func() { s.findRetries(ctx) })
	spreading.Go(func() { s.expireGroups(ctx) })
	defer spreading.Wait()
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	unbind := time.NewTicker(unbindInterval)
	defer unbind.Stop()
	var (
		commit <-chan time.Time // runs while commits wait
		bind   <-chan time.Time // runs while a topic may have come
		bound  time.Time        // when new topics were looked for last
	)
	for {
		select {
		case <-ctx.Done():
			return s.finish()
		case <-s.positions.Dirty():
			if commit == nil {
				commit = time.After(s.cfg.CommitInterval)
			}
		case <-commit:
			commit = nil
			s.positions.FlushOrRetry(ctx)
		case <-s.rebind:
			if bind == nil {
				bind = time.After(time.Until(bound.Add(bindInterval)))
			}
		case <-bind:
			bind = nil
			s.bindNew(ctx)
			bound = time.Now()
		case <-sweep.C:
			s.expire()
			s.bindNew(ctx)
			s.positions.Compact(ctx)
			s.saveViews()
		case <-unbind.C:
			s.unbindOld()
		}
	}
}

func (s *Service) saveViews() {
	if err := s.positions.SaveCache(); err != nil {
		s.log.Warn().Err(err).Msg("the views of positions are behind their logs; trying again")
	}
}

func (s *Service) finish() error {
	s.endStanding()
	ctx, cancel := context.WithTimeout(context.Background(), finalTimeout)
	defer cancel()
	if err := s.positions.FlushDirty(ctx); err != nil {
		s.log.Warn().Err(err).Msg("commits of polls are not written: those records are delivered again")
	}
	if err := s.positions.SaveCache(); err != nil {
		return fmt.Errorf("consuming: %w", err)
	}
	return nil
}

// ForgetTopic drops the positions of all groups on a topic that was deleted. It returns when nothing is being written to
// its positions logs any more, so their data may be removed then (T3).
func (s *Service) ForgetTopic(topic uuid.UUID) error {
	for _, f := range s.feeds.of(topic) {
		s.unbindGone(f.sub)
	}
	return s.positions.ForgetTopic(topic)
}

// advanced is what the store calls when the high watermark of log has moved.
func (s *Service) advanced(log topology.LogID, _ topology.Offset) {
	fs := s.feeds.of(log.Topic)
	for _, f := range fs {
		if !s.follows(f, log.Partition) {
			f.advanced(log.Partition)
		}
	}
	if len(fs) == 0 && s.unbound.Load() > 0 {
		poke(s.rebind)
	}
	s.reader.Advanced(log)
}

func (s *Service) liveGroups() []*group {
	s.mu.RLock()
	defer s.mu.RUnlock()
	list := make([]*group, 0, len(s.groups))
	for _, g := range s.groups {
		list = append(list, g)
	}
	slices.SortFunc(list, func(a, b *group) int { return strings.Compare(a.name, b.name) })
	return list
}

func (c *Config) limits() core.FetchLimits {
	return core.FetchLimits{Wait: c.MaxWait, MaxBytes: c.MaxBytes, MaxRecords: c.MaxRecords}
}

func newStorage(cfg *Config, m *metrics) (*fetch.Reader, *offsets.Store) {
	read := fetch.Config{Logs: cfg.Logs, Memory: cfg.AnswerMemory, MaxRecordBytes: cfg.MaxRecordBytes}
	if !cfg.Cluster.Standalone {
		read.Remote = cfg.Cluster.Remote
	}
	reader := fetch.NewReader(read)
	return reader, offsets.New(offsets.Config{
		Topics: cfg.Topics, Logs: cfg.Logs, Appender: cfg.Appender, KV: cfg.KV, Leadership: cfg.Leadership,
		Generations: cfg.Cluster.Begins, ReadLog: reader.ReadLog, Standalone: cfg.Cluster.Standalone,
		AppendTimeout: cfg.AppendTimeout, SnapshotAfter: cfg.SnapshotAfter,
		OnWrite: m.positionWrite, OnSnapshot: m.snapshot, Logger: cfg.Logger,
	})
}

// poke puts an element into a channel that holds one, unless there is one.
func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// reservedMemory returns the bytes reserved for local and proxied responses.
func (s *Service) reservedMemory() int64 { return s.reader.Memory.Used() + s.proxyMemory.Used() }

// queuedForMemory returns the number of requests that wait for memory.
func (s *Service) queuedForMemory() int64 {
	return s.reader.Memory.Queued() + s.proxyMemory.Queued()
}
