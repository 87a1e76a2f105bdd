package consuming

import (
	"errors"
	"math/bits"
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

// subscription is a group's state for one topic: its assignment and its cursors. It delivers
// nothing until it is bound, which requires the topic and the group's initial offsets.
type subscription struct {
	group   *group
	name    string
	creator string     // the principal of the first member, who is charged for it
	binding wait.Mutex // held during binder.bind; taken before group.mu

	// sparse means that binding decided all partitions, so one without an offset is at its beginning.
	// Writers hold both binding and group.mu.
	sparse bool

	// Under group.mu.
	bound   bool
	topic   topology.Topic // topic, offsets and feed are valid while bound
	offsets *offsets.Topic
	feed    *feed

	history       topicHistory
	since         time.Time         // first member's registration, by its broker's clock
	initialPolicy core.ResetPolicy  // for partitions that binding left without an offset
	fresh         bool              // the topic is newer than the subscription, so it is read from the start
	policy        core.ResetPolicy  // of the first member that registered
	cursors       *deliveries.Topic // the pointer is immutable
	members       int               // subscribed members
	owners        owners
}

// feed tracks which partitions of a bound subscription may have new records.
type feed struct {
	sub      *subscription
	topic    uuid.UUID
	layout   topology.Layout
	ready    []atomic.Uint64 // bitset by partition; needs no lock
	watching []bool          // by partition; under watchers.mu
}

func newSubscription(g *group, name string, p core.ResetPolicy, since time.Time) *subscription {
	sub := &subscription{group: g, name: name, policy: p, since: since, owners: owners{rebalance: &g.rebalance}}
	sub.cursors = deliveries.NewTopic(name, sub)
	return sub
}

// bind attaches sub to t. The caller holds group.mu. It must then register the feed, and only after
// that mark the non-empty partitions.
func (sub *subscription) bind(t topology.Topic, tp *offsets.Topic) {
	sub.offsets = tp
	sub.resize(t)
	sub.owners.reset()
	sub.bound = true
	sub.initialPolicy = sub.policy
	if sub.fresh {
		sub.initialPolicy = core.ResetEarliest
	}
	sub.fresh = false
}

// resize replaces the feed with one for all partitions of t. Cursors and open deliveries stay valid.
func (sub *subscription) resize(t topology.Topic) {
	words := (t.Partitions + 63) / 64
	sub.topic = t
	sub.feed = &feed{sub: sub, topic: t.ID, layout: t.Layout(), ready: make([]atomic.Uint64, words), watching: make([]bool, t.Partitions)}
	sub.cursors.Grow(t.Partitions)
	sub.owners.changed()
}

func (f *feed) isSet(p topology.Partition) bool { return f.ready[p/64].Load()&(1<<(p%64)) != 0 }

// unbind detaches sub from its topic. A later topic of the same name is read from the start. The
// caller holds group.mu.
func (sub *subscription) unbind() {
	sub.bound = false
	sub.fresh = true
	sub.feed = nil
	sub.cursors.Reset()
	sub.owners.reset()
}

func (f *feed) set(p topology.Partition) { f.ready[p/64].Or(1 << (p % 64)) }

// wakeOwnerExcept wakes the sessions of the owner of p, except by. The caller holds group.mu.
func (sub *subscription) wakeOwnerExcept(p topology.Partition, by *session) {
	if !sub.bound || sub.owners.stale() {
		sub.group.wakeAll()
		return
	}
	if m := sub.group.members[sub.owners.of(p)]; m != nil {
		m.wake(by)
	}
}

// advanced marks p ready and wakes its owner. It takes group.mu only if a poll is waiting.
func (f *feed) advanced(p topology.Partition) {
	f.set(p)
	sub, g := f.sub, f.sub.group
	if g.waiting.Load() == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if sub.owners.stale() || sub.feed != f {
		g.wakeAll()
		return
	}
	if m := g.members[sub.owners.of(p)]; m != nil {
		for _, ses := range m.sessions {
			if ses.sleeping {
				ses.signal()
			}
		}
	}
}

func (sub *subscription) isBound() bool {
	sub.group.mu.Lock()
	defer sub.group.mu.Unlock()
	return sub.bound
}

// has reports whether sub is bound to a topic, and knows its partition p. sub may be nil. The caller
// holds group.mu.
func (sub *subscription) has(topic uuid.UUID, p topology.Partition) bool {
	return sub != nil && sub.bound && sub.topic.ID == topic && int(p) < sub.topic.Partitions
}

// Lease implements deliveries.Host. A lease that is being renewed counts: the offset log fences a
// commit, and a rejection would cause duplicates.
func (sub *subscription) Lease(start token.Token) (topology.Version, error) {
	version, err := sub.group.table.cluster.Lease.Serve(start)
	if errors.Is(err, clusterview.ErrLeaseRenewing) {
		return version, nil
	}
	return version, err
}

// Stored implements deliveries.Host.
func (sub *subscription) Stored(p topology.Partition) (topology.Offset, bool) {
	entry, ok := sub.group.table.store.Get(sub.offsets, p, sub.group.name)
	return entry.Offset, ok
}

// HasHold implements deliveries.Host.
func (sub *subscription) HasHold(p topology.Partition) bool {
	return sub.offsets.Lookup(p).Hold(sub.group.name) != nil
}

// MarkReady implements deliveries.Host.
func (sub *subscription) MarkReady(p topology.Partition) { sub.feed.set(p) }

// WakeOwner implements deliveries.Host.
func (sub *subscription) WakeOwner(p topology.Partition) { sub.wakeOwnerExcept(p, nil) }

// storeCursor stores the committed offset of c if the group has none on its partition. It precedes
// the write of a retry. The caller holds group.mu.
func (sub *subscription) storeCursor(c *deliveries.Cursor) {
	committed, isNew := c.MarkStored()
	if !isNew {
		return
	}
	g := sub.group
	entry := offsets.Entry{Offset: committed, Timestamp: g.table.cfg.Now().UnixMilli(), Reason: offsets.ByRegister, Epoch: g.epoch}
	g.table.store.Set(sub.offsets, c.Partition, g.name, offsets.Change{Entry: entry})
}

// nextCandidate returns the first partition >= p in mask that is ready or has unacknowledged
// records, or a number above any partition.
func (sub *subscription) nextCandidate(mask []uint64, p int) int {
	unsettled := sub.cursors.Unsettled()
	for w := p / 64; w < len(mask); w++ {
		word := mask[w] & (sub.feed.ready[w].Load() | unsettled[w])
		if w == p/64 {
			word &= ^uint64(0) << (p % 64)
		}
		if word != 0 {
			return w*64 + bits.TrailingZeros64(word)
		}
	}
	return 1 << 30
}
