package topics

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Catalogue is this broker's catalog of topics. Call New, Load and then Run. All other methods are
// safe for concurrent use at any time. Until Load returns, lookups are incomplete and changes fail.
type Catalogue struct {
	*call.Set
	cfg         *Config
	index       *index
	capacity    *capacity
	departures  *departures
	dropper     *dropper
	view        *view
	syncer      *syncer
	resolver    *resolver
	writer      *writer
	router      *router
	snapshotter *snapshotter
	started     time.Time

	mu       sync.Mutex
	ensuring map[string]*ensureCall // by topic name
}

// New validates config and applies its defaults. It reads nothing.
func New(config Config) (*Catalogue, error) {
	cfg := &config
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	cfg.Logger = cfg.Logger.With().Str("component", "topics").Logger()
	placer := newPlacer(cfg)
	c := &Catalogue{cfg: cfg, index: &index{}, capacity: newCapacity(cfg), ensuring: map[string]*ensureCall{}, started: time.Now()}
	c.departures = &departures{cfg: cfg}
	c.dropper = &dropper{cfg: cfg, departures: c.departures, wake: newSignal(), dropping: map[uuid.UUID]*dropState{}}
	c.view = &view{cfg: cfg, index: c.index, placer: placer, capacity: c.capacity, dropper: c.dropper, partitions: newPartitions(), growthBegan: newSignal()}
	c.syncer = &syncer{cfg: cfg, index: c.index, view: c.view, dropper: c.dropper, peerUp: newSignal(), leadershipChanged: newSignal()}
	c.resolver = &resolver{cfg: cfg, index: c.index, view: c.view, queue: make(chan uuid.UUID, 64), asked: map[uuid.UUID]time.Time{}}
	c.writer = &writer{
		cfg: cfg, changes: registerMetrics(metric.With(cfg.Registerer), c.index),
		index: c.index, placer: placer, capacity: c.capacity, dropper: c.dropper, view: c.view, syncer: c.syncer,
	}
	c.router = &router{cfg: cfg, view: c.view, writer: c.writer}
	c.snapshotter = &snapshotter{cfg: cfg, index: c.index, departures: c.departures, dropper: c.dropper, view: c.view, writer: c.writer}

	c.Set = call.NewSet(call.NoSelf, cfg.Peers)
	c.router.changeCall = call.New(c.Set, "topics/change", c.router.handleChange)
	c.syncer.learnCall = call.New(c.Set, "topics/learn", c.syncer.handleLearn)
	c.syncer.digestCall = call.New(c.Set, "topics/digest", c.syncer.handleDigest)
	c.resolver.findCall = call.New(c.Set, "topics/find", c.resolver.handleFind)
	c.snapshotter.releaseCall = call.New(c.Set, "topics/release", c.snapshotter.handleRelease)
	return c, nil
}

func registerMetrics(f metric.Factory, x *index) (changes *prometheus.CounterVec) {
	f.GaugeFunc("skein_topics", "Number of topics, excluding internal topics.",
		func() float64 { return float64(x.count.Load()) })
	f.GaugeFunc("skein_topic_tombstones", "Number of deleted topics that this broker remembers.",
		func() float64 { return float64(x.tombstones.Load()) })
	return f.CounterVec("skein_topic_changes_total", "Topics created, changed and deleted through this broker.", "change")
}

// Load reads the stored view, replays the tail of the log and drops the data of deleted topics. It
// logs and skips damaged records, because the view may already contain their changes. In a cluster
// it stops at the first missing record instead, and continues when this broker becomes the leader.
func (c *Catalogue) Load(ctx context.Context) error {
	if err := errors.Join(c.view.loadEntries(), c.departures.load()); err != nil {
		return err
	}
	for _, p := range c.view.partitions {
		if err := c.view.loadPartition(ctx, p); err != nil {
			return err
		}
	}
	c.dropper.dropDeleted(c.index)
	c.departures.watching.Store(true)
	c.view.loaded.Store(true)
	c.cfg.Logger.Info().Int64("topics", c.index.count.Load()).Msg("topics loaded")
	return nil
}

// Run synchronizes with peers, drops deleted data and takes snapshots until ctx ends.
func (c *Catalogue) Run(ctx context.Context) error {
	sweep := time.Tick(c.cfg.SweepInterval)
	digests := time.Tick(c.cfg.DigestInterval)
	var resolving sync.WaitGroup
	resolving.Go(func() { c.resolver.run(ctx) })
	defer resolving.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-sweep:
			c.dropper.sweep()
			c.snapshotter.snapshotAll(ctx)
		case <-c.dropper.wake:
			c.dropper.dropPending()
		case <-c.syncer.leadershipChanged:
			c.syncer.prepareLed(ctx)
		case <-digests:
			c.departures.watch()
			if c.view.isBehind() { // retention waits for a replay that has failed
				c.syncer.replayLed(ctx)
			}
			c.syncer.replayFollowed(ctx)
			c.syncer.compareAll(ctx)
		case <-c.syncer.peerUp:
			c.departures.watch()
			c.syncer.compareAll(ctx)
		}
	}
}

// LeadershipChanged has Run prepare the partitions that this broker now leads. It does not block.
func (c *Catalogue) LeadershipChanged() { c.syncer.leadershipChanged.notify() }

// ReplayLed returns once the view has applied the partitions that this broker leads, as far as they
// are readable. Load applies them only up to the checkpointed high watermark.
func (c *Catalogue) ReplayLed(ctx context.Context) { c.syncer.replayLed(ctx) }

// PeerUp reports that a broker has come up, which may have newer entries. It does not block.
func (c *Catalogue) PeerUp() { c.syncer.peerUp.notify() }

// signal wakes Run. Notifications that arrive while one is pending are merged.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() { wait.Signal(s) }
