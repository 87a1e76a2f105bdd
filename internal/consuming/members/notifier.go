package members

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Notifier notifies subscriptions when their partitions have new records.
type Notifier struct {
	*env

	byTopic  readySets
	watchers watchers
	unbound  atomic.Int64  // subscriptions whose topic does not exist yet
	Rebind   chan struct{} // signaled when such a topic may have been created
}

// Advanced is the store's high watermark callback.
func (n *Notifier) Advanced(log topology.LogID, _ topology.Offset) {
	sets := n.byTopic.of(log.Topic)
	if len(sets) > 0 && !n.isFollower(sets[0], log.Partition) {
		for _, set := range n.watchers.take(log) {
			set.advanced(log.Partition)
		}
	}
	if len(sets) == 0 && n.unbound.Load() > 0 {
		wait.Signal(n.Rebind)
	}
}

// isFollower reports whether another broker leads p, in which case no local poll waits for it.
func (n *Notifier) isFollower(set *ReadySet, p topology.Partition) bool {
	_, err := n.cfg.Cluster.Leadership.Lead(set.layout.Token(p))
	return errors.Is(err, topology.ErrNotLeader)
}

// markNonEmpty marks all non-empty partitions ready. Polls check whether the records are new.
func (n *Notifier) markNonEmpty(set *ReadySet, t topology.Topic) {
	for p := range topology.Partition(t.Partitions) {
		if n.cfg.Logs.Info(t.Log(p)).HighWatermark > 0 {
			set.advanced(p)
		}
	}
}

// RetriesDue wakes the group's consumers of the partition.
func (n *Notifier) RetriesDue(w offsets.GroupLog) { n.WakeGroup(w.Log.Source, w.Group) }

// WakeGroup makes the group's consumers of a partition read it again.
func (n *Notifier) WakeGroup(log topology.LogID, group string) {
	for _, set := range n.byTopic.of(log.Topic) {
		if set.sub.Group.Name == group && int(log.Partition) < len(set.watching) {
			set.advanced(log.Partition)
		}
	}
}

// attach binds sub to t, or extends it to added partitions, and starts notifying it.
func (n *Notifier) attach(sub *Subscription, t topology.Topic, tp *offsets.Topic) {
	g := sub.Group
	n.cfg.KeyOrder.Forget(t.ID, g.Name) // the group may have been deleted while it had no members
	g.Lock()
	if g.Subs[sub.Name] != sub {
		g.Unlock()
		return
	}
	switch {
	case !sub.Bound:
		n.unbound.Add(-1)
		sub.bind(t, tp)
	case sub.Topic.ID == t.ID:
		n.byTopic.remove(t.ID, sub.Ready)
		n.watchers.remove(sub.Ready)
		sub.resize(t)
	default:
		n.unbind(sub)
		sub.bind(t, tp)
	}
	set := sub.Ready
	n.byTopic.add(t.ID, set)
	for p := range topology.Partition(t.Partitions) {
		n.watchers.add(set, p)
	}
	g.wakeAll()
	g.Unlock()
	n.markNonEmpty(set, t)
	n.detachIfDeleted(sub) // a deletion since the caller's lookup has found no ready set to detach
}

// detachIfDeleted unbinds sub if its topic was deleted or re-created.
func (n *Notifier) detachIfDeleted(sub *Subscription) {
	g := sub.Group
	g.Lock()
	defer g.Unlock()
	if !sub.Bound || g.Subs[sub.Name] != sub {
		return
	}
	if t, ok := n.cfg.Topics.Lookup(sub.Name); ok && t.ID == sub.Topic.ID {
		return
	}
	n.unbind(sub)
	n.unbound.Add(1)
	g.wakeAll()
}

// detach removes a subscription that has no members left. The caller holds the group's lock.
func (n *Notifier) detach(sub *Subscription) {
	if sub.Bound {
		n.unbind(sub)
	} else {
		n.unbound.Add(-1)
	}
}

// unbind stops notifying sub, which is bound. The caller holds the group's lock.
func (n *Notifier) unbind(sub *Subscription) {
	n.byTopic.remove(sub.Topic.ID, sub.Ready)
	n.watchers.remove(sub.Ready)
	sub.unbind()
}

// readySets maps topics to their ready sets. Reads are lock-free.
type readySets struct {
	mu      sync.Mutex
	byTopic sync.Map // uuid.UUID to an immutable []*ReadySet; changed under mu
}

func (sets *readySets) of(topic uuid.UUID) []*ReadySet {
	v, _ := sets.byTopic.Load(topic)
	list, _ := v.([]*ReadySet)
	return list
}

func (sets *readySets) add(topic uuid.UUID, set *ReadySet) {
	sets.change(topic, func(list []*ReadySet) []*ReadySet { return append(list, set) })
}

func (sets *readySets) remove(topic uuid.UUID, set *ReadySet) {
	sets.change(topic, func(list []*ReadySet) []*ReadySet {
		return slices.DeleteFunc(list, func(o *ReadySet) bool { return o == set })
	})
}

func (sets *readySets) change(topic uuid.UUID, fn func([]*ReadySet) []*ReadySet) {
	sets.mu.Lock()
	defer sets.mu.Unlock()
	if list := fn(slices.Clone(sets.of(topic))); len(list) > 0 {
		sets.byTopic.Store(topic, list)
	} else {
		sets.byTopic.Delete(topic)
	}
}

// TopicDeleted unbinds the subscriptions of a deleted topic.
func (n *Notifier) TopicDeleted(topic uuid.UUID) {
	for _, set := range n.byTopic.of(topic) {
		n.detachIfDeleted(set.sub)
	}
}

// Watchers returns the groups that the next append to a log notifies.
func (n *Notifier) Watchers(log topology.LogID) (groups []string) {
	n.watchers.mu.Lock()
	defer n.watchers.mu.Unlock()
	for _, set := range n.watchers.byLog[log] {
		groups = append(groups, set.sub.Group.Name)
	}
	return groups
}

// Subscriptions counts the subscriptions that are bound to a topic, and those that wait for any topic.
func (n *Notifier) Subscriptions(topic uuid.UUID) int {
	return len(n.byTopic.of(topic)) + int(n.unbound.Load())
}
