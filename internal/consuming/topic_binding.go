package consuming

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// binder binds subscriptions to topics and decides the initial offsets of groups.
type binder struct {
	*env
	feeds   *feedIndex
	members *membership
	grown   atomic.Bool // some topic has partitions that its subscriptions may lack
}

// bind stores the group's initial offsets and attaches sub to its topic. If the topic does not
// exist, it only sets sub.fresh. It blocks on I/O, so the caller holds no lock.
//
// A partition without a stored offset starts at the beginning if the group has consumed the topic
// before, or if the topic was created after the group subscribed. Otherwise the reset policy
// applies, once for all partitions.
//
// Leaders that decide separately store an offset for every partition (initEach). While this broker is
// the sole replica, it decides all partitions at once. It then omits offsets at the beginning, except
// on the first partition (initSparse), so a topic can cost just one offset per group. That offset is
// written last and marks completion. After a crash before it, the other initial offsets do not count
// as earlier consumption.
//
// A cluster that can grow omits none, so that its new leaders know the group without asking.
func (bd *binder) bind(ctx context.Context, sub *subscription) error {
	sub.binding.Lock()
	defer sub.binding.Unlock()
	g := sub.group
	t, exists := bd.cfg.Topics.Lookup(sub.name)
	g.mu.Lock()
	ended := g.subs[sub.name] != sub
	done := sub.bound && exists && sub.topic.ID == t.ID
	known := sub.topic.Partitions
	if !exists && !sub.bound {
		sub.fresh = true
	}
	if sub.fresh && bd.predates(t, sub.since) {
		sub.fresh = false
	}
	fresh, pol, since := sub.fresh || sub.bound, sub.policy, sub.since // a re-created topic is fresh
	g.mu.Unlock()
	if done && known < t.Partitions {
		bd.extend(ctx, sub, t, topology.Partition(known), since)
	}
	if done || !exists || ended {
		return nil
	}
	tp := bd.store.Topic(t)
	led, err := bd.store.LoadTopic(tp)
	if err != nil {
		return err
	}
	if err := bd.ledger.AddTopic(sub.creator, g.name, tp, len(led)); err != nil {
		return err
	}
	if fresh {
		pol = core.ResetEarliest
	}
	decidesAll := len(led) >= t.Partitions && bd.cluster.IsSoleReplica()
	sparse := decidesAll && !bd.cfg.Cluster.CanGrow
	if sparse {
		if err := bd.initSparse(ctx, g.name, t, led, pol); err != nil {
			return fmt.Errorf("initialize the offsets of group %q on topic %q: %w", g.name, t.Name, err)
		}
	} else {
		deadline := time.Now() // for all partitions together
		if pol != core.ResetEarliest {
			deadline = deadline.Add(bd.cluster.PeerTimeout / 2) // a peer may be waiting for this registration
		}
		decide := func(log topology.LogID) (topology.Offset, error) {
			// Two followers form a quorum, so the leader may still be writing an acknowledged record.
			acked := bd.cfg.Logs.HighWatermark(log)
			if err := bd.reader.WaitFor(ctx, log, acked-1, time.Until(deadline)); err != nil {
				return 0, err
			}
			return bd.initialOffset(ctx, log, pol)
		}
		if bd.cfg.Now().Sub(since) > clockSkew {
			decide = func(log topology.LogID) (topology.Offset, error) {
				return bd.offsetAtRegistration(ctx, log, pol, since)
			}
		}
		if err := bd.initEach(ctx, g.name, since, t, led, decide); err != nil {
			// The offsets stay pending in memory, or the partition's leader initializes them later.
			bd.log.Warn().Err(err).Str("group", g.name).Str("topic", t.Name).Msg("failed to store initial offsets; will retry")
		}
	}
	g.mu.Lock()
	sub.sparse = sparse
	g.mu.Unlock()
	bd.feeds.attach(sub, t, tp)
	return nil
}

// bindWidth limits the concurrent binds of one registration. Concurrent binds share an fsync.
const bindWidth = 32

// bindAll binds subs concurrently and returns the first error.
func (bd *binder) bindAll(ctx context.Context, subs []*subscription) error {
	if len(subs) == 1 {
		return bd.bind(ctx, subs[0])
	}
	binds, failed := errgroup.WithContext(context.Background())
	binds.SetLimit(bindWidth)
	for _, sub := range subs {
		if failed.Err() == nil {
			binds.Go(func() error { return bd.bind(ctx, sub) })
		}
	}
	return binds.Wait()
}

// bindMissing binds those subscriptions of ses that were waiting for a topic which now exists.
func (bd *binder) bindMissing(ctx context.Context, ses *session) error {
	var unbound []*subscription
	ses.group.mu.Lock()
	for _, sub := range ses.subs {
		if !sub.bound {
			unbound = append(unbound, sub)
		}
	}
	ses.group.mu.Unlock()
	for _, sub := range unbound {
		if _, exists := bd.cfg.Topics.Lookup(sub.name); !exists {
			continue
		}
		if err := bd.bind(ctx, sub); err != nil {
			return err
		}
	}
	return nil
}

// bindNew binds all unbound subscriptions whose topic now exists, and extends those whose topic
// has grown.
func (bd *binder) bindNew(ctx context.Context) {
	grown := bd.grown.Swap(false)
	if bd.feeds.unbound.Load() == 0 && !grown {
		return
	}
	for _, sub := range bd.members.subscriptions() {
		if sub.isBound() && !grown {
			continue
		}
		if err := bd.bind(ctx, sub); err != nil && ctx.Err() == nil && !errors.Is(err, topology.ErrBusy) { // the ledger logs that
			bd.log.Warn().Err(err).Str("group", sub.group.name).Str("topic", sub.name).Msg("failed to bind subscription to topic; will retry")
		}
	}
}

// unbindDeleted unbinds the subscriptions of deleted topics.
func (bd *binder) unbindDeleted() {
	for _, sub := range bd.members.subscriptions() {
		bd.feeds.detachIfDeleted(sub)
	}
}

// wakeAll makes every subscription check all of its partitions again.
func (bd *binder) wakeAll() {
	for _, sub := range bd.members.subscriptions() {
		g := sub.group
		g.mu.Lock()
		f, t := sub.feed, sub.topic
		g.mu.Unlock()
		if f == nil {
			continue
		}
		bd.feeds.markNonEmpty(f, t)
		g.mu.Lock()
		g.wakeAll()
		g.mu.Unlock()
	}
}

// predates reports whether t was created before a group registered at since. Such a topic is not
// new to the group, even if this broker has only just learned of it.
func (bd *binder) predates(t topology.Topic, since time.Time) bool {
	return !t.Created.IsZero() && t.Created.Before(since.Add(-clockSkew))
}

// PartitionsAdded reports that some topic has grown. It does not block.
func (s *Service) PartitionsAdded() {
	s.binder.grown.Store(true)
	s.store.PartitionsAdded()
	s.Admin.PartitionsAdded()
	wait.Signal(s.feeds.rebind)
}

// extend adds the partitions of t from first on to a bound subscription. The group reads them from
// the start, whatever its reset policy (T5). The caller holds sub.binding.
func (bd *binder) extend(ctx context.Context, sub *subscription, t topology.Topic, first topology.Partition, since time.Time) {
	tp := bd.store.Topic(t)
	if !sub.sparse {
		var led []topology.Partition
		for p := first; int(p) < t.Partitions; p++ {
			if _, err := bd.store.Load(tp, p); err == nil {
				led = append(led, p)
			}
		}
		start := func(topology.LogID) (topology.Offset, error) { return 0, nil }
		if err := bd.initEach(ctx, sub.group.name, since, t, led, start); err != nil {
			bd.log.Warn().Err(err).Str("group", sub.group.name).Str("topic", t.Name).Msg("failed to store initial offsets; will retry")
		}
	}
	bd.feeds.attach(sub, t, tp)
}
