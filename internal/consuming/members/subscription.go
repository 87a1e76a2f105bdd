package members

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Subscription is a group's state for one topic: its assignment and its cursors. It delivers
// nothing until it is bound, which requires the topic and the group's initial offsets.
type Subscription struct {
	Group   *Group
	Name    string
	creator string     // the principal of the first member, who is charged for it
	binding wait.Mutex // held during Binder.bind; taken before the group's lock

	// sparse means that binding decided all partitions, so one without an offset is at its beginning.
	// Writers hold both binding and the group's lock.
	sparse bool

	// Under the group's lock.
	Bound   bool
	Topic   topology.Topic // Topic, Offsets and Ready are valid while Bound
	Offsets *offsets.Topic
	Ready   *ReadySet

	history       topicHistory
	since         time.Time         // first member's registration, by its broker's clock
	initialPolicy core.ResetPolicy  // for partitions that binding left without an offset
	fresh         bool              // the topic is newer than the subscription, so it is read from the start
	policy        core.ResetPolicy  // of the first member that registered
	Cursors       *deliveries.Topic // the pointer is immutable
	memberCount   int               // subscribed members
	Owners        Owners
}

func newSubscription(g *Group, name string, p core.ResetPolicy, since time.Time) *Subscription {
	sub := &Subscription{Group: g, Name: name, policy: p, since: since, Owners: Owners{rebalance: &g.rebalance}}
	sub.Cursors = deliveries.NewTopic(name, sub)
	return sub
}

// bind attaches sub to t. The caller holds the group's lock. It must then register the ready set, and
// only after that mark the non-empty partitions.
func (sub *Subscription) bind(t topology.Topic, tp *offsets.Topic) {
	sub.Offsets = tp
	sub.resize(t)
	sub.Owners.reset()
	sub.Bound = true
	sub.initialPolicy = sub.policy
	if sub.fresh {
		sub.initialPolicy = core.ResetEarliest
	}
	sub.fresh = false
}

// resize replaces the ready set with one for all partitions of t. Cursors and open deliveries stay valid.
func (sub *Subscription) resize(t topology.Topic) {
	words := (t.Partitions + 63) / 64
	sub.Topic = t
	sub.Ready = &ReadySet{sub: sub, topic: t.ID, layout: t.Layout(), bits: make([]atomic.Uint64, words), watching: make([]bool, t.Partitions)}
	sub.Cursors.Grow(t.Partitions)
	sub.Owners.changed()
}

// unbind detaches sub from its topic. A later topic of the same name is read from the start. The
// caller holds the group's lock.
func (sub *Subscription) unbind() {
	sub.Bound = false
	sub.fresh = true
	sub.Ready = nil
	sub.Cursors.Reset()
	sub.Owners.reset()
}

// WakeOwnerExcept wakes the sessions of the owner of p, except by. The caller holds the group's lock.
func (sub *Subscription) WakeOwnerExcept(p topology.Partition, by *Session) {
	if !sub.Bound || sub.Owners.Stale() {
		sub.Group.wakeAll()
		return
	}
	if m := sub.Group.Members[sub.Owners.Of(p)]; m != nil {
		m.wake(by)
	}
}

func (sub *Subscription) isBound() bool {
	sub.Group.Lock()
	defer sub.Group.Unlock()
	return sub.Bound
}

// Has reports whether sub is bound to a topic, and knows its partition p. sub may be nil. The caller
// holds the group's lock.
func (sub *Subscription) Has(topic uuid.UUID, p topology.Partition) bool {
	return sub != nil && sub.Bound && sub.Topic.ID == topic && int(p) < sub.Topic.Partitions
}

// Lease implements deliveries.Host. A lease that is being renewed counts: the offset log fences a
// commit, and a rejection would cause duplicates.
func (sub *Subscription) Lease(start token.Token) (topology.Version, error) {
	version, err := sub.Group.table.cfg.Cluster.Lease.Serve(start)
	if errors.Is(err, clusterview.ErrLeaseRenewing) {
		return version, nil
	}
	return version, err
}

// Stored implements deliveries.Host.
func (sub *Subscription) Stored(p topology.Partition) (topology.Offset, bool) {
	entry, ok := sub.Group.table.cfg.Store.Get(sub.Offsets, p, sub.Group.Name)
	return entry.Offset, ok
}

// HasHold implements deliveries.Host.
func (sub *Subscription) HasHold(p topology.Partition) bool {
	return sub.Offsets.Lookup(p).Hold(sub.Group.Name) != nil
}

// MarkReady implements deliveries.Host.
func (sub *Subscription) MarkReady(p topology.Partition) { sub.Ready.Set(p) }

// WakeOwner implements deliveries.Host.
func (sub *Subscription) WakeOwner(p topology.Partition) { sub.WakeOwnerExcept(p, nil) }

// StoreCursor stores the committed offset of c if the group has none on its partition. It precedes
// the write of a retry. The caller holds the group's lock.
func (sub *Subscription) StoreCursor(c *deliveries.Cursor) {
	committed, isNew := c.MarkStored()
	if !isNew {
		return
	}
	g := sub.Group
	entry := offsets.Entry{Offset: committed, Timestamp: g.table.cfg.Now().UnixMilli(), Reason: offsets.ByRegister}
	g.table.cfg.Store.Set(sub.Offsets, c.Partition, g.Name, offsets.Change{Entry: entry})
}
