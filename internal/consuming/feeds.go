package consuming

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// feedIndex notifies subscriptions when their partitions have new records.
type feedIndex struct {
	*env

	byTopic  feeds
	watchers watchers
	unbound  atomic.Int64  // subscriptions whose topic does not exist yet
	rebind   chan struct{} // signaled when such a topic may have been created
}

// advanced is the store's high watermark callback.
func (fi *feedIndex) advanced(log topology.LogID, _ topology.Offset) {
	fs := fi.byTopic.of(log.Topic)
	if len(fs) > 0 && !fi.isFollower(fs[0], log.Partition) {
		for _, f := range fi.watchers.take(log) {
			f.advanced(log.Partition)
		}
	}
	if len(fs) == 0 && fi.unbound.Load() > 0 {
		wait.Signal(fi.rebind)
	}
}

// isFollower reports whether another broker leads p, in which case no local poll waits for it.
func (fi *feedIndex) isFollower(f *feed, p topology.Partition) bool {
	_, err := fi.cluster.Leadership.Lead(f.layout.Token(p))
	return errors.Is(err, topology.ErrNotLeader)
}

// markNonEmpty marks all non-empty partitions ready. Polls check whether the records are new.
func (fi *feedIndex) markNonEmpty(f *feed, t topology.Topic) {
	for p := range topology.Partition(t.Partitions) {
		if fi.cfg.Logs.Info(t.Log(p)).HighWatermark > 0 {
			f.advanced(p)
		}
	}
}

// retriesDue wakes the group's consumers of the partition.
func (fi *feedIndex) retriesDue(w offsets.GroupLog) { fi.wakeGroup(w.Log.Source, w.Group) }

// wakeGroup makes the group's consumers of a partition read it again.
func (fi *feedIndex) wakeGroup(log topology.LogID, group string) {
	for _, f := range fi.byTopic.of(log.Topic) {
		if f.sub.group.name == group && int(log.Partition) < len(f.watching) {
			f.advanced(log.Partition)
		}
	}
}

// attach binds sub to t, or extends it to added partitions, and starts notifying it.
func (fi *feedIndex) attach(sub *subscription, t topology.Topic, tp *offsets.Topic) {
	g := sub.group
	fi.keyOrder.Forget(t.ID, g.name) // the group may have been deleted while it had no members
	g.mu.Lock()
	if g.subs[sub.name] != sub {
		g.mu.Unlock()
		return
	}
	switch {
	case !sub.bound:
		fi.unbound.Add(-1)
		sub.bind(t, tp)
	case sub.topic.ID == t.ID:
		fi.byTopic.remove(t.ID, sub.feed)
		fi.watchers.remove(sub.feed)
		sub.resize(t)
	default:
		fi.unbind(sub)
		sub.bind(t, tp)
	}
	f := sub.feed
	fi.byTopic.add(t.ID, f)
	for p := range topology.Partition(t.Partitions) {
		fi.watchers.add(f, p)
	}
	g.wakeAll()
	g.mu.Unlock()
	fi.markNonEmpty(f, t)
	fi.detachIfDeleted(sub) // a deletion since the caller's lookup has found no feed to detach
}

// detachIfDeleted unbinds sub if its topic was deleted or re-created.
func (fi *feedIndex) detachIfDeleted(sub *subscription) {
	g := sub.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if !sub.bound || g.subs[sub.name] != sub {
		return
	}
	if t, ok := fi.cfg.Topics.Lookup(sub.name); ok && t.ID == sub.topic.ID {
		return
	}
	fi.unbind(sub)
	fi.unbound.Add(1)
	g.wakeAll()
}

// detach removes a subscription that has no members left. The caller holds group.mu.
func (fi *feedIndex) detach(sub *subscription) {
	if sub.bound {
		fi.unbind(sub)
	} else {
		fi.unbound.Add(-1)
	}
}

// unbind stops notifying sub, which is bound. The caller holds group.mu.
func (fi *feedIndex) unbind(sub *subscription) {
	fi.byTopic.remove(sub.topic.ID, sub.feed)
	fi.watchers.remove(sub.feed)
	sub.unbind()
}

// feeds maps topics to their feeds. Reads are lock-free.
type feeds struct {
	mu      sync.Mutex
	byTopic sync.Map // uuid.UUID to an immutable []*feed; changed under mu
}

func (fs *feeds) of(topic uuid.UUID) []*feed {
	v, _ := fs.byTopic.Load(topic)
	list, _ := v.([]*feed)
	return list
}

func (fs *feeds) add(topic uuid.UUID, f *feed) {
	fs.change(topic, func(list []*feed) []*feed { return append(list, f) })
}

func (fs *feeds) remove(topic uuid.UUID, f *feed) {
	fs.change(topic, func(list []*feed) []*feed { return slices.DeleteFunc(list, func(o *feed) bool { return o == f }) })
}

func (fs *feeds) change(topic uuid.UUID, fn func([]*feed) []*feed) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if list := fn(slices.Clone(fs.of(topic))); len(list) > 0 {
		fs.byTopic.Store(topic, list)
	} else {
		fs.byTopic.Delete(topic)
	}
}

// clearReady clears the ready bit of p until the next append. The caller holds group.mu, and reads the
// partition afterwards.
func (sub *subscription) clearReady(p topology.Partition) {
	sub.feed.ready[p/64].And(^(uint64(1) << (p % 64)))
	sub.group.table.feeds.watchers.add(sub.feed, p)
}

// ignore clears the ready bit of p, which a peer leads, until the leadership changes. The caller holds
// group.mu.
func (sub *subscription) ignore(p topology.Partition, start token.Token) {
	sub.clearReady(p)
	if _, err := sub.Lease(start); !errors.Is(err, topology.ErrNotLeader) {
		sub.MarkReady(p) // leadership arrived concurrently
	}
}
