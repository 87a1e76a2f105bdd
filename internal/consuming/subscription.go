package consuming

import (
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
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
	since         time.Time        // first member's registration, by its broker's clock
	initialPolicy core.ResetPolicy // for partitions that binding left without an offset
	fresh         bool             // the topic is newer than the subscription, so it is read from the start
	policy        core.ResetPolicy // of the first member that registered
	unacked       []uint64
	cursors       map[topology.Partition]*cursor
	members       int // subscribed members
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

// cursor is a group's progress on a partition. Records in [committed, next) were delivered to
// holder and are unacknowledged. group.mu guards it.
type cursor struct {
	committed topology.Offset // <= next
	next      topology.Offset
	holder    *session         // the last reader, or nil after a rewind
	epoch     uint64           // incremented by each rewind, which invalidates earlier deliveries
	version   topology.Version // generation in which it was created
	stored    bool             // the group has a stored offset
	waits     bool             // the last read found that other partitions must be finished first (T9)

	retries map[topology.Offset]*offsets.Retry // in flight to holder, as last delivered; may be nil

	handoverBy time.Time // set while holder has unacknowledged records from before a change of owner
}

// isSettled reports whether no record of the partition is unacknowledged.
func (c *cursor) isSettled() bool { return c.next == c.committed && len(c.retries) == 0 }

func newSubscription(g *group, name string, p core.ResetPolicy, since time.Time) *subscription {
	return &subscription{group: g, name: name, policy: p, since: since, owners: owners{rebalance: &g.rebalance}}
}

// bind attaches sub to t. The caller holds group.mu. It must then register the feed, and only after
// that mark the non-empty partitions.
func (sub *subscription) bind(t topology.Topic, tp *offsets.Topic) {
	sub.offsets, sub.unacked = tp, nil
	sub.resize(t)
	sub.cursors = map[topology.Partition]*cursor{}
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
	sub.unacked = append(sub.unacked, make([]uint64, words-len(sub.unacked))...)
	sub.owners.changed()
}

func (f *feed) isSet(p topology.Partition) bool { return f.ready[p/64].Load()&(1<<(p%64)) != 0 }

// unbind detaches sub from its topic. A later topic of the same name is read from the start. The
// caller holds group.mu.
func (sub *subscription) unbind() {
	sub.bound = false
	sub.fresh = true
	sub.feed, sub.cursors = nil, nil
	sub.owners.reset()
}

func (f *feed) set(p topology.Partition) { f.ready[p/64].Or(1 << (p % 64)) }

// cursor returns the cursor of p for version, creating it from the stored offset if necessary. The
// caller holds group.mu; sub must be bound and p loaded in version.
func (sub *subscription) cursor(s *offsets.Store, p topology.Partition, version topology.Version) *cursor {
	c := sub.cursors[p]
	if c != nil && c.version == version {
		return c
	}
	pos, ok := s.Get(sub.offsets, p, sub.group.name)
	turn := uint64(0)
	if c != nil {
		turn = c.epoch + 1
	}
	// Without a stored offset the group starts at the beginning: see binder.bind.
	c = &cursor{committed: pos.Offset, next: pos.Offset, stored: ok, version: version, epoch: turn}
	sub.cursors[p] = c
	sub.unacked[p/64] &^= 1 << (p % 64)
	return c
}

// rewind releases all unacknowledged records of p. The caller holds group.mu.
func (sub *subscription) rewind(p topology.Partition, c *cursor) {
	c.epoch++
	c.holder = nil
	if !c.isSettled() {
		c.next, c.retries = c.committed, nil
		c.waits = false // that was found at a later offset
		sub.feed.set(p)
	}
	sub.unacked[p/64] &^= 1 << (p % 64)
	sub.endHandover(p, c)
}

// moveTo sets the next offset to read. The caller holds group.mu.
func (sub *subscription) moveTo(p topology.Partition, c *cursor, next topology.Offset) {
	c.next = next
	if !c.isSettled() {
		sub.unacked[p/64] |= 1 << (p % 64)
	} else {
		sub.unacked[p/64] &^= 1 << (p % 64)
		sub.endHandover(p, c)
	}
}

// commitTo sets the committed offset, which must not exceed c.next. The caller holds group.mu.
func (sub *subscription) commitTo(p topology.Partition, c *cursor, offset topology.Offset) {
	c.committed = offset
	c.stored = true
	sub.moveTo(p, c, c.next)
}

// wakeOwner wakes the sessions of the owner of p, except by. The caller holds group.mu.
func (sub *subscription) wakeOwner(p topology.Partition, by *session) {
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

// seek moves the cursor of p and releases its deliveries. The caller holds group.mu.
func (sub *subscription) seek(p topology.Partition, to topology.Offset) {
	if int(p) >= sub.topic.Partitions {
		return // just added; its cursor will start at the stored offset
	}
	if c := sub.cursors[p]; c != nil {
		sub.rewind(p, c)
		c.next = to
		sub.commitTo(p, c, to)
	}
	sub.feed.set(p)
}
