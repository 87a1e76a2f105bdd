package topics

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Lookup finds a topic by name, without a lock. It also finds the topic log, __topics, so a writer
// must check the name with topology.CheckTopicName.
func (c *Catalogue) Lookup(name string) (topology.Topic, bool) {
	if e := c.index.live(name); e != nil {
		return e.Topic, true
	}
	if name == topology.TopicsTopic.Name {
		return topology.TopicsTopic, true
	}
	return topology.Topic{}, false
}

// ByID finds a topic, or the topic log, by its ID.
func (c *Catalogue) ByID(id uuid.UUID) (topology.Topic, bool) {
	if e := c.index.liveByID(id); e != nil {
		return e.Topic, e.ID == id
	}
	if id == topology.TopicsTopic.ID {
		return topology.TopicsTopic, true
	}
	return topology.Topic{}, false
}

// Owner returns the user topic that has the given id, or an internal log with that id.
func (c *Catalogue) Owner(id uuid.UUID) (topology.Topic, bool) {
	if e := c.index.liveByID(id); e != nil {
		return e.Topic, true
	}
	return topology.Topic{}, false
}

// List returns the user topics, sorted by name.
func (c *Catalogue) List() []topology.Topic {
	entries := make([]*entry, 0, c.index.count.Load()) // which sort faster than the large topics
	for _, value := range c.index.byName.Range {
		entries = append(entries, value.(*entry))
	}
	slices.SortFunc(entries, func(a, b *entry) int { return cmp.Compare(a.Name, b.Name) })
	list := make([]topology.Topic, len(entries))
	for i, e := range entries {
		list[i] = e.Topic
	}
	return list
}

// Knowledge is the state of a topic ID in this broker's view.
type Knowledge int

const (
	Unknown Knowledge = iota
	Known
	Deleted
)

// Known returns the state of the topic that owns an ID (T3), without a lock.
func (c *Catalogue) Known(id uuid.UUID) Knowledge { return c.index.known(id) }

// IsDeleted reports whether Known returns Deleted. It rarely has to search the live topics.
func (c *Catalogue) IsDeleted(id uuid.UUID) bool {
	return c.index.tombstone(id) != nil && c.Known(id) == Deleted
}

// Layout returns the layout of a topic or its offsets log, or 0 if the id is unknown or deleted.
func (c *Catalogue) Layout(id uuid.UUID) topology.Layout {
	if e := c.index.liveByID(id); e != nil {
		return e.Topic.Layout()
	}
	if id == topology.AccountsTopic.ID {
		return topology.AccountsTopic.Layout()
	}
	if isInternal(id) {
		return topology.TopicsTopic.Layout()
	}
	return 0
}

// EffectiveConfig returns the settings of t with the defaults applied. Only those of
// tiering may be nil.
func (c *Catalogue) EffectiveConfig(t topology.Topic) topology.TopicConfig {
	return c.cfg.effective(t.Config)
}

// EffectiveMaxRecordBytes returns the size limit of a record of t.
func (c *Catalogue) EffectiveMaxRecordBytes(t topology.Topic) int {
	if t.Config.MaxRecordBytes != nil {
		return *t.Config.MaxRecordBytes
	}
	return *c.cfg.Defaults.Config.MaxRecordBytes
}

// MaxBatchBytes returns the limit on a compressed batch that a Kafka client sends to t.
func (c *Catalogue) MaxBatchBytes(t topology.Topic) int {
	return t.Config.MaxBatchBytes(*c.cfg.Defaults.Config.MaxRecordBytes)
}

// Deleted returns the topics that have a tombstone, in no order.
func (c *Catalogue) Deleted() (list []topology.Topic) {
	for id, value := range c.index.deleted.Range {
		if e := value.(*entry); e.ID == id {
			list = append(list, e.Topic)
		}
	}
	return list
}

// LocalRetention returns the limits of the local copies of t, where 0 is unlimited. It reports false
// unless t is tiered.
func (c *Catalogue) LocalRetention(t *topology.Topic) (age time.Duration, bytes int64, tiered bool) {
	if !c.cfg.Archive {
		return 0, 0, false
	}
	e := t.Config.Over(c.cfg.Defaults.Config)
	if !e.Tiered() {
		return 0, 0, false
	}
	if e.LocalRetentionMS != nil {
		age = milliseconds(*e.LocalRetentionMS)
	}
	if e.LocalRetentionBytes != nil {
		bytes = max(0, *e.LocalRetentionBytes)
	}
	return age, bytes, true
}

// internalSegmentAge makes internal logs roll by size only. They have no retention by age, so a quiet one
// would otherwise gain an open file each day.
const internalSegmentAge time.Duration = math.MaxInt64

// internalPolicy has small segments, because internal logs free their space one segment at a time.
var internalPolicy = data.Policy{SegmentBytes: 1 << 20, SegmentAge: internalSegmentAge}

// accountsPolicy keeps at least eight records. Each one holds all accounts.
var accountsPolicy = data.Policy{SegmentBytes: 4 << 20, SegmentAge: internalSegmentAge, RetentionBytes: 16 << 20}

// Policy returns the storage policy of a topic or an internal log, and false for an unknown or
// deleted ID. The logs of topics and committed offsets have no retention limit.
func (c *Catalogue) Policy(id uuid.UUID) (data.Policy, bool) {
	if id == topology.AccountsTopic.ID {
		return accountsPolicy, true
	}
	live := c.index.liveByID(id)
	if live == nil {
		p := internalPolicy
		p.FreesSpace = id == topology.TopicsTopic.ID
		return p, isInternal(id)
	}
	t := live.Topic
	if t.ID != id {
		return internalPolicy, true
	}
	e := c.EnforcedConfig(t)
	p := data.Policy{SegmentBytes: *e.SegmentBytes, SegmentAge: milliseconds(*e.SegmentMS)}
	// An import moves the start itself. A retired topic keeps all its records until it is deleted,
	// because no queue is left to tell which jobs are unfinished.
	if e.Deletes() && !t.Import.Closed() {
		p.RetentionAge, p.Grace = c.cfg.ageLimit(&t, milliseconds(*e.RetentionMS))
		p.RetentionBytes = *e.RetentionBytes
	}
	// Eviction frees space soonest at the end of a segment.
	age, bytes, _ := c.LocalRetention(&t)
	if age > 0 {
		p.SegmentAge = min(p.SegmentAge, max(age/4, topology.MinSegmentMS*time.Millisecond))
	}
	if bytes > 0 {
		p.SegmentBytes = min(p.SegmentBytes, max(bytes/4, topology.MinSegmentBytes))
	}
	if p.Compact = e.Compacts(); p.Compact {
		p.DeleteRetention, p.MinCompactionLag = milliseconds(*e.DeleteRetentionMS), milliseconds(*e.MinCompactionLagMS)
		rules := t.Config.Rules()
		if ratio, ok := rules.MinDirtyRatio(); ok {
			p.MinDirtyRatio = max(ratio, math.SmallestNonzeroFloat64) // 0 would select the default
		}
		p.MaxCompactionLag = milliseconds(rules.MaxCompactionLagMS())
	}
	return p, true
}

func milliseconds(ms int64) time.Duration {
	if ms < 0 {
		return 0 // unlimited
	}
	return time.Duration(ms) * time.Millisecond
}
