package topics

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// index holds the entries of the view in memory. Reads take no lock. A writer holds the lock of
// the entry's partition. Entries are immutable, and a reader may see a change in one map first.
type index struct {
	byName  sync.Map // name → *entry of a live topic
	byID    sync.Map // ID of a live topic or of its internal logs → *entry
	deleted sync.Map // ID of a deleted topic or of its internal logs → *entry

	count, tombstones atomic.Int64 // topics in byName and in deleted
}

// asEntry converts the result of a sync.Map lookup. It returns nil if there was no value.
func asEntry(value any, _ bool) *entry {
	e, _ := value.(*entry)
	return e
}

func (x *index) live(name string) *entry { return asEntry(x.byName.Load(name)) }

func (x *index) liveByID(id uuid.UUID) *entry { return asEntry(x.byID.Load(id)) }

func (x *index) tombstone(id uuid.UUID) *entry { return asEntry(x.deleted.Load(id)) }

// entry returns the tombstone or else the live entry of an ID, or nil.
func (x *index) entry(id uuid.UUID) *entry { return cmp.Or(x.tombstone(id), x.liveByID(id)) }

func (x *index) known(id uuid.UUID) Knowledge {
	if x.liveByID(id) != nil || isInternal(id) {
		return Known
	}
	if x.tombstone(id) != nil {
		return Deleted
	}
	return Unknown
}

// isInternal reports whether id names the log of topics, group settings, accounts or a coordinator.
func isInternal(id uuid.UUID) bool {
	return id == topology.TopicsTopic.ID || id == groupsTopic || id == topology.AccountsTopic.ID || id == topology.GroupsTopic.ID ||
		id == topology.TransactionStateTopic.ID || id == topology.OutboxTopic.ID || id == topology.SchemasTopic.ID || id == topology.QueuesTopic.ID ||
		id == topology.SchedulesTopic.ID
}

var groupsTopic = topology.PositionsTopic(topology.TopicsTopic.ID)

// put adds or replaces a live topic, and returns the entry that had its name. It stores the ID
// first, so a reader that finds the name also finds the ID.
func (x *index) put(e *entry) (previous *entry) {
	for _, id := range topology.WithCompanions(e.ID) {
		x.byID.Store(id, e)
	}
	if previous = asEntry(x.byName.Swap(e.Name, e)); previous == nil {
		x.count.Add(1)
	}
	return previous
}

// remove deletes e, which must be live.
func (x *index) remove(e *entry) {
	x.removeName(e)
	for _, id := range topology.WithCompanions(e.ID) {
		x.byID.Delete(id)
	}
}

func (x *index) removeName(e *entry) {
	x.byName.Delete(e.Name)
	x.count.Add(-1)
}

func (x *index) putTombstone(e *entry) {
	if x.tombstone(e.ID) == nil {
		x.tombstones.Add(1)
	}
	for _, id := range topology.WithCompanions(e.ID) {
		x.deleted.Store(id, e)
	}
}

func (x *index) removeTombstone(e *entry) {
	for _, id := range topology.WithCompanions(e.ID) {
		x.deleted.Delete(id)
	}
	x.tombstones.Add(-1)
}

// tombstonesOf returns the tombstones of a partition of the log, in no order.
func (x *index) tombstonesOf(p topology.Partition) (list []*entry) {
	for id, value := range x.deleted.Range {
		if e := value.(*entry); e.ID == id && partitionID(e.Name) == p {
			list = append(list, e)
		}
	}
	return list
}

// entriesOf returns the live entries and tombstones of a partition of the log, sorted by Next.
func (x *index) entriesOf(p topology.Partition) []*entry {
	var list []*entry
	for _, value := range x.byName.Range {
		if e := value.(*entry); partitionID(e.Name) == p {
			list = append(list, e)
		}
	}
	list = append(list, x.tombstonesOf(p)...)
	slices.SortFunc(list, func(a, b *entry) int { return cmp.Or(cmp.Compare(a.Next, b.Next), cmp.Compare(a.Name, b.Name)) })
	return list
}
