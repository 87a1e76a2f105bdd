package topics

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// Catalogue knows the topics. Use New, then Load, then Run. All methods but Load and Run may be called from any
// goroutine, at any time; before Load has ended nothing is known and nothing can be changed.
type Catalogue struct {
	cfg      Config
	log      zerolog.Logger
	retries  wait.Streak // of the background synchronization
	metrics  metrics
	placer   *placer
	capacity *capacity

	// What lives. Values are never changed in place. A reader may see a change in one map before the other.
	byName sync.Map // string → *entry
	byID   sync.Map // uuid.UUID of the topic or of its positions log → *entry
	dead   sync.Map // uuid.UUID of a deleted topic or of its positions log → *entry
	count  atomic.Int64

	tombstones atomic.Int64 // deleted topics in dead
	departures departures

	loaded     atomic.Bool
	partitions []*partition // of the log of topics

	mu       sync.Mutex
	onDelete []func(topology.Topic)   // under mu
	dropping map[uuid.UUID]*dropState // under mu: topics whose data goes, or went a moment ago
	finding  map[string]*finding      // under mu: by name, topics that are asked for now

	drops   chan struct{}           // one element when data is to be dropped
	compare chan struct{}           // one element when others are to be compared with at once
	lead    chan struct{}           // one element when this broker may lead other partitions
	ids     chan uuid.UUID          // ids that somebody came across and nobody here knows
	asked   map[uuid.UUID]time.Time // by learnIDs only: when an id was asked for
}

// partition is one partition of the log of topics. Who changes topics of it holds sem.
type partition struct {
	id      topology.Partition
	sem     chan struct{}       // of one
	waiting chan *pendingChange // unbuffered; received by the holder of sem
	applied topology.Offset     // under sem: first offset that was not read from the log here
	highest topology.Offset     // under sem: highest Next of an entry
	hash    uint64              // under sem: of all entries, dead ones too, in no order
	under   topology.Version    // under sem: version whose begin the view covers; 0 when this broker did not lead
	buf     []byte              // under sem

	floor     topology.Offset // under sem: tombstones with a Next up to here have expired (T6)
	unsettled bool            // under sem: the last write failed, and may still take effect
}

// New checks cfg and fills its defaults. It reads nothing.
func New(cfg Config) (*Catalogue, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	c := &Catalogue{
		cfg:      cfg,
		placer:   newPlacer(&cfg),
		capacity: newCapacity(&cfg),
		log:      cfg.Logger.With().Str("component", "topics").Logger(),
		dropping: map[uuid.UUID]*dropState{},
		finding:  map[string]*finding{},
		drops:    make(chan struct{}, 1),
		compare:  make(chan struct{}, 1),
		lead:     make(chan struct{}, 1),
		ids:      make(chan uuid.UUID, 64),
		asked:    map[uuid.UUID]time.Time{},
	}
	c.metrics = newMetrics(cfg.Registerer, &c.count, &c.tombstones)
	for i := range topology.TopicsTopic.Partitions {
		c.partitions = append(c.partitions, &partition{id: topology.Partition(i), sem: make(chan struct{}, 1), waiting: make(chan *pendingChange)})
	}
	return c, nil
}

// OnDelete has fn called for each topic that is deleted from now on, when Lookup does not find it any more and before
// its data goes. fn must be quick.
func (c *Catalogue) OnDelete(fn func(topology.Topic)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onDelete = append(c.onDelete, fn)
}

// Lookup finds a topic by name. It takes no lock. The log of topics itself is found under its name, __topics: who must
// not write to it checks the name (topology.CheckTopicName).
func (c *Catalogue) Lookup(name string) (topology.Topic, bool) {
	if v, ok := c.byName.Load(name); ok {
		return v.(*entry).Topic, true
	}
	if name == topology.TopicsTopic.Name {
		return topology.TopicsTopic, true
	}
	return topology.Topic{}, false
}

// ByID finds a topic by its id, that of the log of topics included.
func (c *Catalogue) ByID(id uuid.UUID) (topology.Topic, bool) {
	if v, ok := c.byID.Load(id); ok {
		t := v.(*entry).Topic
		return t, t.ID == id
	}
	if id == topology.TopicsTopic.ID {
		return topology.TopicsTopic, true
	}
	return topology.Topic{}, false
}

// Owner returns the user topic that has the given id, or an internal log with that id.
func (c *Catalogue) Owner(id uuid.UUID) (topology.Topic, bool) {
	if v, ok := c.byID.Load(id); ok {
		return v.(*entry).Topic, true
	}
	return topology.Topic{}, false
}

// isInternal reports whether id names the log of topics, group settings, accounts or Kafka groups.
func isInternal(id uuid.UUID) bool {
	return id == topology.TopicsTopic.ID || id == groupsTopic || id == topology.AccountsTopic.ID || id == topology.GroupsTopic.ID
}

var groupsTopic = topology.PositionsTopic(topology.TopicsTopic.ID)

// List is all topics by name, without internal ones.
func (c *Catalogue) List() []topology.Topic {
	list := make([]topology.Topic, 0, c.count.Load())
	c.byName.Range(func(_, v any) bool {
		list = append(list, v.(*entry).Topic)
		return true
	})
	slices.SortFunc(list, func(a, b topology.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// EffectiveConfig is the settings of t with the defaults where it says nothing: no field is nil.
func (c *Catalogue) EffectiveConfig(t topology.Topic) topology.TopicConfig {
	return t.Config.Over(c.cfg.Defaults.Config)
}

// EffectiveMaxRecordBytes is the largest size of a record of t.
func (c *Catalogue) EffectiveMaxRecordBytes(t topology.Topic) int {
	if t.Config.MaxRecordBytes != nil {
		return *t.Config.MaxRecordBytes
	}
	return *c.cfg.Defaults.Config.MaxRecordBytes
}

// Rules returns the Kafka configs that are in force for t at the cluster's feature level.
func (c *Catalogue) Rules(t topology.Topic) topology.TopicRules {
	return t.Config.Rules(c.cfg.FeatureLevel())
}

// MaxBatchBytes returns the limit on a compressed batch that a Kafka client sends to t.
func (c *Catalogue) MaxBatchBytes(t topology.Topic) int {
	return t.Config.MaxBatchBytes(*c.cfg.Defaults.Config.MaxRecordBytes)
}

// internalSegmentBytes keeps the logs of topics and positions small: what they no longer need goes by whole segments.
const internalSegmentBytes = 1 << 20

// accountsPolicy keeps at least eight records. Each one holds all accounts.
var accountsPolicy = data.Policy{SegmentBytes: 4 << 20, RetentionBytes: 16 << 20}

// Policy returns the storage policy of a topic or an internal log, and false for an unknown or
// deleted ID. The logs of topics and committed offsets have no retention limit.
func (c *Catalogue) Policy(id uuid.UUID) (data.Policy, bool) {
	if id == topology.AccountsTopic.ID {
		return accountsPolicy, true
	}
	v, ok := c.byID.Load(id)
	if !ok {
		return data.Policy{SegmentBytes: internalSegmentBytes, FreesRoom: id == topology.TopicsTopic.ID}, isInternal(id)
	}
	t := v.(*entry).Topic
	if t.ID != id {
		return data.Policy{SegmentBytes: internalSegmentBytes}, true
	}
	e := c.EffectiveConfig(t)
	p := data.Policy{SegmentBytes: *e.SegmentBytes, SegmentAge: milliseconds(*e.SegmentMS)}
	if e.Deletes() {
		p.RetentionAge, p.RetentionBytes = milliseconds(*e.RetentionMS), *e.RetentionBytes
	}
	if p.Compact = e.Compacts(); p.Compact {
		p.DeleteRetention, p.MinCompactionLag = milliseconds(*e.DeleteRetentionMS), milliseconds(*e.MinCompactionLagMS)
		rules := c.Rules(t)
		if ratio, ok := rules.MinDirtyRatio(); ok {
			p.MinDirtyRatio = max(ratio, math.SmallestNonzeroFloat64) // 0 would select the default
		}
		p.MaxCompactionLag = milliseconds(rules.MaxCompactionLagMS())
	}
	return p, true
}

func milliseconds(ms int64) time.Duration {
	if ms < 0 {
		return 0 // no bound
	}
	return time.Duration(ms) * time.Millisecond
}

// of is the partition of the log that a name belongs to (T1).
func (c *Catalogue) of(name string) *partition {
	return c.partitions[topology.TopicsTopic.PartitionOf(nameToken(name))]
}

func (p *partition) lock(ctx context.Context) error {
	select {
	case p.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return p.errBusy(ctx)
	}
}

func (p *partition) errBusy(ctx context.Context) error {
	return fmt.Errorf("wait for a concurrent change to %s: %w: %w", p.log(), topology.ErrUnavailable, ctx.Err())
}

func (p *partition) unlock() { <-p.sem }

func (p *partition) log() topology.LogID { return topology.TopicsTopic.Log(p.id) }
