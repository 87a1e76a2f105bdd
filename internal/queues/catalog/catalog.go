// Package catalog stores the definitions of work queues, as a pure state machine on statelog (Q8).
//
// A change replaces a whole definition if its revision is still the one that the coordinator read.
// The coordinator then copies it to the ledger of each partition, and marks it as synced. A deleted
// queue stays until that is done.
package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Estimated memory of a definition, and of its copy in one ledger.
const (
	definitionBytes = 1024
	partitionBytes  = 768
	moveTaskBytes   = 512
)

// Definition is the stored definition of a queue. It is immutable once it is stored.
type Definition struct {
	topology.Queue
	Revision      int64          `json:"revision"`
	Subscriptions []Subscription `json:"subscriptions,omitempty"` // in the order of Topics
	Dropped       []Subscription `json:"dropped,omitempty"`       // whose ledgers may still have the queue
	Deleted       bool           `json:"deleted,omitempty"`
	Synced        bool           `json:"synced,omitempty"` // every ledger has this revision
	// FromIsGiven means that a request has set From, which may equal its default. It is stored only
	// while the queue has no topic.
	FromIsGiven bool `json:"fromIsGiven,omitempty"`
	// NoOrderingIsChosen means that the ordering none is a decision, and not just the default. It needs no
	// feature level, because release 0.10.0 changes no ordering of a queue that has a topic.
	NoOrderingIsChosen bool `json:"noOrderingIsChosen,omitempty"`

	PushOwner *core.PushOwner `json:"pushOwner,omitempty"`
	Moves     []core.MoveTask `json:"moves,omitempty"`     // newest first
	Tombstone *Tombstone      `json:"tombstone,omitempty"` // keeps a Deleted definition
}

// Tombstone is where a deleted SQS queue has left its topic.
type Tombstone struct {
	Topic     uuid.UUID                              `json:"topic"`
	OwnsTopic bool                                   `json:"ownsTopic,omitempty"`
	Ends      map[topology.Partition]topology.Offset `json:"ends"`
}

// Subscription says where a queue starts in one topic.
type Subscription struct {
	Topic      string    `json:"topic"`
	ID         uuid.UUID `json:"id"`
	Created    time.Time `json:"created"` // of the topic
	Partitions int       `json:"partitions"`
	Reset      int64     `json:"reset"` // the revision that added the topic
	// Starts holds the partitions that do not start at their beginning, or that were reset later.
	Starts map[topology.Partition]Start `json:"starts,omitempty"`
}

// IsEarly reports whether the topic did not exist when it was added, and has not been found since.
func (s *Subscription) IsEarly() bool { return s.ID == uuid.Nil }

// Start is the offset at which a revision has put a queue.
type Start struct {
	Offset topology.Offset `json:"offset"`
	Reset  int64           `json:"reset"`
	// Skip is the revision of a later forward seek to Offset, or 0.
	Skip int64 `json:"skip,omitempty"`
}

// StartOf returns the last reset of a partition.
func (s *Subscription) StartOf(p topology.Partition) Start {
	if start, ok := s.Starts[p]; ok {
		return start
	}
	return Start{Reset: s.Reset}
}

func (d *Definition) size() int64 {
	if d == nil {
		return 0
	}
	text := len(d.Name) + len(d.DeadLetterTopic)
	for _, s := range slices.Concat(d.Filter, slices.Collect(maps.Values(d.KafkaConfigs))) {
		text += len(s)
	}
	ledgers := 0
	for _, s := range d.Subscriptions {
		ledgers += max(s.Partitions, 1) // a topic that does not exist yet will have one
	}
	return int64(definitionBytes + d.SQS.Size() + moveTaskBytes*len(d.Moves) + text + (partitionBytes+text)*ledgers)
}

// Machine implements statelog.Machine. It is not safe for concurrent use.
type Machine struct {
	memory   *fair.Pool
	log      *journal.Journal
	queues   map[string]*Definition
	revision int64 // the highest of any queue, including deleted ones
	bytes    int64
	// buckets are not stored. They end with the Machine, and so with the coordinator's lease (Q13).
	buckets map[string]*ratelimit.Bucket
}

// New returns a Machine without queues, which charges them to their creators in memory.
func New(memory *fair.Pool, minLogBytes int) *Machine {
	m := &Machine{memory: memory, queues: map[string]*Definition{}, buckets: map[string]*ratelimit.Bucket{}}
	m.log = journal.New(minLogBytes, func() {
		for _, d := range m.List(All) {
			m.log.Add(d)
		}
		m.log.Add(&Definition{Revision: m.revision, Deleted: true, Synced: true})
	})
	return m
}

// Get returns the definition of a name, which may be Deleted, or nil. It also returns a revision for
// its successor: one above that of any earlier queue with this name, and at least the Unix ms of now.
func (m *Machine) Get(now time.Time, name string) (*Definition, int64) {
	return m.queues[name], max(m.revision+1, now.UnixMilli())
}

// All selects every definition, including Deleted ones.
func All(*Definition) bool { return true }

// List returns the selected definitions by name.
func (m *Machine) List(selects func(*Definition) bool) (list []*Definition) {
	for _, d := range m.queues {
		if selects(d) {
			list = append(list, d)
		}
	}
	slices.SortFunc(list, func(a, b *Definition) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// Put replaces old, a result of Get, with d. It returns false if old has been replaced meanwhile, and
// topology.ErrBusy if d is larger and does not fit.
func (m *Machine) Put(old, d *Definition) (bool, error) {
	current := m.queues[d.Name]
	if current == nil && (old != nil || d.Revision <= m.revision) || current != nil && (old == nil || old.Revision != current.Revision) {
		return false, nil
	}
	if growth := d.size() - current.size(); growth > 0 && !m.memory.Allows(d.Creator, growth) {
		m.memory.CountRejection()
		return false, fmt.Errorf("%w: no memory is free for another queue or topic (queue-memory)", topology.ErrBusy)
	}
	m.apply(d)
	m.log.Add(d)
	return true, nil
}

// MarkSynced records that every ledger has d.
func (m *Machine) MarkSynced(d *Definition) {
	if current := m.queues[d.Name]; current != nil && current.Revision == d.Revision && !current.Synced {
		synced := *current
		synced.Synced, synced.Dropped = true, nil
		m.apply(&synced)
		m.log.Add(&synced)
	}
}

// TakeTokens grants up to want deliveries of a queue's MaxRate. It returns false if the queue does not exist.
func (m *Machine) TakeTokens(now time.Time, name string, who ratelimit.Claimant, want int, above ...uuid.UUID) (ratelimit.Grant, bool) {
	d := m.queues[name]
	if d == nil || d.Deleted {
		return ratelimit.Grant{}, false
	}
	if d.MaxRate.IsZero() { // the caller's ledger is behind
		return ratelimit.Grant{Jobs: want}, true
	}
	bucket := m.buckets[name]
	if bucket == nil { // the rate was set after Start, so no other coordinator has granted any of it
		bucket = ratelimit.NewFullBucket(now, d.MaxRate)
		m.buckets[name] = bucket
	}
	bucket.SetRate(now, d.MaxRate)
	return bucket.Take(now, who, want, above...), true
}

func (m *Machine) apply(d *Definition) {
	old := m.queues[d.Name]
	if m.revision = max(m.revision, d.Revision); old != nil && old.Revision > d.Revision {
		return // a repeated record
	}
	m.remove(old)
	if d.Deleted || d.MaxRate.IsZero() {
		delete(m.buckets, d.Name)
	}
	if !d.Deleted || !d.Synced || d.Tombstone != nil {
		m.queues[d.Name], m.bytes = d, m.bytes+d.size()
		m.memory.Charge(d.Creator, d.size())
	}
}

func (m *Machine) remove(d *Definition) {
	if d != nil {
		delete(m.queues, d.Name)
		m.bytes -= d.size()
		m.memory.Release(d.Creator, d.size())
	}
}

// Apply implements statelog.Machine.
func (m *Machine) Apply(encoded []byte) error {
	d := new(Definition)
	if err := m.log.Decode(encoded, d); err != nil {
		return fmt.Errorf("decode queue definition: %w", err)
	}
	m.apply(d)
	return nil
}

// Close implements statelog.Machine.
func (m *Machine) Close(err error) {
	for _, d := range m.queues {
		m.remove(d)
	}
	m.log.Abort(err)
}

// Journal implements statelog.Machine.
func (m *Machine) Journal() *journal.Journal { return m.log }

// Bytes implements statelog.Machine.
func (m *Machine) Bytes() int { return int(m.bytes) }

// Start implements statelog.Machine. The previous coordinator may just have granted a burst.
func (m *Machine) Start(now time.Time) {
	for name, d := range m.queues {
		if !d.Deleted && !d.MaxRate.IsZero() {
			m.buckets[name] = ratelimit.NewEmptyBucket(now, d.MaxRate)
		}
	}
}

// NextTick implements statelog.Machine. There are no timers.
func (m *Machine) NextTick() (none time.Time) { return none }

// Tick implements statelog.Machine.
func (m *Machine) Tick(time.Time) {}
