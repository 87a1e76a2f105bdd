package members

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

// Binder binds subscriptions to topics and decides the initial offsets of groups.
type Binder struct {
	*env
	notifier *Notifier
	table    *Table
	grown    atomic.Bool // some topic has partitions that its subscriptions may lack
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
func (bd *Binder) bind(ctx context.Context, sub *Subscription) error {
	sub.binding.Lock()
	defer sub.binding.Unlock()
	g := sub.Group
	t, exists := bd.cfg.Topics.Lookup(sub.Name)
	g.Lock()
	ended := g.Subs[sub.Name] != sub
	done := sub.Bound && exists && sub.Topic.ID == t.ID
	known := sub.Topic.Partitions
	if !exists && !sub.Bound {
		sub.fresh = true
	}
	if sub.fresh && bd.predates(t, sub.since) {
		sub.fresh = false
	}
	fresh := sub.fresh || sub.Bound // a re-created topic is fresh
	pol, since := sub.policy, sub.since
	g.Unlock()
	if done && known < t.Partitions {
		bd.extend(ctx, sub, t, topology.Partition(known), since)
	}
	if done || !exists || ended {
		return nil
	}
	tp := bd.cfg.Store.Topic(t)
	led, err := bd.cfg.Store.LoadTopic(tp)
	if err != nil {
		return err
	}
	if err := bd.cfg.Ledger.AddTopic(sub.creator, g.Name, tp, len(led)); err != nil {
		return err
	}
	if fresh {
		pol = core.ResetEarliest
	}
	decidesAll := len(led) >= t.Partitions && bd.cfg.Cluster.IsSoleReplica()
	sparse := decidesAll && !bd.cfg.Cluster.CanGrow
	if sparse {
		if err := bd.initSparse(ctx, g.Name, t, led, pol); err != nil {
			return fmt.Errorf("initialize the offsets of group %q on topic %q: %w", g.Name, t.Name, err)
		}
	} else {
		deadline := time.Now() // for all partitions together
		if pol != core.ResetEarliest {
			deadline = deadline.Add(bd.cfg.Cluster.PeerTimeout / 2) // a peer may be waiting for this registration
		}
		decide := func(log topology.LogID) (topology.Offset, error) {
			// Two followers form a quorum, so the leader may still be writing an acknowledged record.
			acked := bd.cfg.Logs.HighWatermark(log)
			if err := bd.cfg.Reader.WaitFor(ctx, log, acked-1, time.Until(deadline)); err != nil {
				return 0, err
			}
			return bd.initialOffset(ctx, log, pol)
		}
		if bd.cfg.Now().Sub(since) > clockSkew {
			decide = func(log topology.LogID) (topology.Offset, error) {
				return bd.offsetAtRegistration(ctx, log, pol, since)
			}
		}
		if err := bd.initEach(ctx, g.Name, since, t, led, decide); err != nil {
			// The offsets stay pending in memory, or the partition's leader initializes them later.
			bd.cfg.Logger.Warn().Err(err).Str("group", g.Name).Str("topic", t.Name).Msg("failed to store initial offsets; will retry")
		}
	}
	g.Lock()
	sub.sparse = sparse
	g.Unlock()
	bd.notifier.attach(sub, t, tp)
	return nil
}

// bindWidth limits the concurrent binds of one registration. Concurrent binds share an fsync.
const bindWidth = 32

// bindAll binds subs concurrently and returns the first error.
func (bd *Binder) bindAll(ctx context.Context, subs []*Subscription) error {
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

// BindMissing binds those subscriptions of ses that were waiting for a topic which now exists.
func (bd *Binder) BindMissing(ctx context.Context, ses *Session) error {
	var unbound []*Subscription
	ses.Group.Lock()
	for _, sub := range ses.Subs {
		if !sub.Bound {
			unbound = append(unbound, sub)
		}
	}
	ses.Group.Unlock()
	for _, sub := range unbound {
		if _, exists := bd.cfg.Topics.Lookup(sub.Name); !exists {
			continue
		}
		if err := bd.bind(ctx, sub); err != nil {
			return err
		}
	}
	return nil
}

// BindNew binds all unbound subscriptions whose topic now exists, and extends those whose topic
// has grown.
func (bd *Binder) BindNew(ctx context.Context) {
	grown := bd.grown.Swap(false)
	if bd.notifier.unbound.Load() == 0 && !grown {
		return
	}
	for _, sub := range bd.table.subscriptions() {
		if sub.isBound() && !grown {
			continue
		}
		if err := bd.bind(ctx, sub); err != nil && ctx.Err() == nil && !errors.Is(err, topology.ErrBusy) { // the ledger logs that
			bd.cfg.Logger.Warn().Err(err).Str("group", sub.Group.Name).Str("topic", sub.Name).Msg("failed to bind subscription to topic; will retry")
		}
	}
}

// UnbindDeleted unbinds the subscriptions of deleted topics.
func (bd *Binder) UnbindDeleted() {
	for _, sub := range bd.table.subscriptions() {
		bd.notifier.detachIfDeleted(sub)
	}
}

// WakeAll makes every subscription check all of its partitions again.
func (bd *Binder) WakeAll() {
	for _, sub := range bd.table.subscriptions() {
		g := sub.Group
		g.Lock()
		set, t := sub.Ready, sub.Topic
		g.Unlock()
		if set == nil {
			continue
		}
		bd.notifier.markNonEmpty(set, t)
		g.Lock()
		g.wakeAll()
		g.Unlock()
	}
}

// predates reports whether t was created before a group registered at since. Such a topic is not
// new to the group, even if this broker has only just learned of it.
func (bd *Binder) predates(t topology.Topic, since time.Time) bool {
	return !t.Created.IsZero() && t.Created.Before(since.Add(-clockSkew))
}

// extend adds the partitions of t from first on to a bound subscription. The group reads them from
// the start, whatever its reset policy (T5). The caller holds sub.binding.
func (bd *Binder) extend(ctx context.Context, sub *Subscription, t topology.Topic, first topology.Partition, since time.Time) {
	tp := bd.cfg.Store.Topic(t)
	if !sub.sparse {
		var led []topology.Partition
		for p := first; int(p) < t.Partitions; p++ {
			if _, err := bd.cfg.Store.Load(tp, p); err == nil {
				led = append(led, p)
			}
		}
		start := func(topology.LogID) (topology.Offset, error) { return 0, nil }
		if err := bd.initEach(ctx, sub.Group.Name, since, t, led, start); err != nil {
			bd.cfg.Logger.Warn().Err(err).Str("group", sub.Group.Name).Str("topic", t.Name).Msg("failed to store initial offsets; will retry")
		}
	}
	bd.notifier.attach(sub, t, tp)
}

// PartitionsAdded has the subscriptions extended to the new partitions of some topic. It does not block.
func (bd *Binder) PartitionsAdded() {
	bd.grown.Store(true)
	wait.Signal(bd.notifier.Rebind)
}
