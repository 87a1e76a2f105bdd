package consuming

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// binder binds subscriptions to topics and decides the initial offsets of groups.
type binder struct {
	*env
	feeds   *feedIndex
	members *membership
}

// bind binds sub to its topic if that exists: it decides where the group begins, waits until that is committed, and
// lets sub deliver. It does nothing when sub is bound or the topic does not exist; then sub.fresh is set. It waits for
// disk and log, so the caller holds no lock.
//
// Where a group begins on a partition without a stored position:
//
//   - when the group has a position on any other partition of the topic, or the topic came to exist after the group
//     registered for it: at the beginning. When the group met the topic, this partition was empty, or its policy said so.
//   - else the reset policy decides, once, for all partitions.
//
// What the policy decided is stored where it is not the beginning, and on the first partition in any case. So a position
// that is not stored always means the beginning, and a topic costs one stored position for each group, not one for each
// partition. The first partition is stored last, and its position says that the decision is complete: a crash in between
// leaves positions of registrations only, which do not count as having been there.
func (bd *binder) bind(ctx context.Context, sub *subscription) error {
	sub.binding.Lock()
	defer sub.binding.Unlock()
	g := sub.group
	t, exists := bd.cfg.Topics.Lookup(sub.name)
	g.mu.Lock()
	ended := g.subs[sub.name] != sub
	done := sub.bound && exists && sub.topic.ID == t.ID
	if !exists && !sub.bound {
		sub.fresh = true
	}
	if sub.fresh && bd.predates(t, sub.since) {
		sub.fresh = false
	}
	fresh, pol, since := sub.fresh || sub.bound, sub.policy, sub.since // bound to a topic that is gone: the new one is fresh
	g.mu.Unlock()
	if done || !exists || ended {
		return nil
	}
	tp := bd.store.Topic(t)
	led, err := bd.store.LoadTopic(tp)
	if err != nil {
		return err
	}
	if !bd.cfg.Cluster.Standalone {
		if fresh {
			pol = core.ResetEarliest
		}
		decide := func(log topology.LogID) topology.Offset { return initialOffset(pol, bd.cfg.Logs.Info(log)) }
		if bd.cfg.Now().Sub(since) > clockSkew {
			decide = func(log topology.LogID) topology.Offset { return bd.offsetAtRegistration(log, pol, since) }
		}
		if err := bd.initEach(ctx, g.name, since, tp, led, decide); err != nil {
			// It holds in memory and is tried again, or is decided where the partition is led then.
			bd.log.Warn().Err(err).Str("group", g.name).Str("topic", t.Name).Msg("where a group begins is not stored yet; trying again")
		}
	} else if err := bd.initSparse(ctx, g.name, tp, led, pol, fresh); err != nil {
		return fmt.Errorf("decide where group %q begins on topic %q: %w", g.name, t.Name, err)
	}
	bd.feeds.attach(sub, t, tp)
	return nil
}

// bindWidth bounds how many subscriptions of a registration are bound at the same time. Each may wait for a flush of the
// disk, which they share.
const bindWidth = 32

// bindAll binds subs, and returns the error of one that cannot be.
func (bd *binder) bindAll(ctx context.Context, subs []*subscription) error {
	if len(subs) == 1 {
		return bd.bind(ctx, subs[0])
	}
	var (
		wg     sync.WaitGroup
		next   atomic.Int64
		failed atomic.Pointer[error]
	)
	for range min(len(subs), bindWidth) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(subs) && failed.Load() == nil; i = int(next.Add(1)) - 1 {
				if err := bd.bind(ctx, subs[i]); err != nil {
					failed.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	wg.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}

// bindIfNew binds sub if its topic has come to exist since it was registered for.
func (bd *binder) bindIfNew(ctx context.Context, sub *subscription) error {
	if _, ok := bd.cfg.Topics.Lookup(sub.name); !ok {
		return nil
	}
	return bd.bind(ctx, sub)
}

// bindNew binds the subscriptions whose topic has come to exist.
func (bd *binder) bindNew(ctx context.Context) {
	if bd.feeds.unbound.Load() == 0 {
		return
	}
	for _, sub := range bd.members.subscriptions() {
		if sub.isBound() {
			continue
		}
		if err := bd.bind(ctx, sub); err != nil && ctx.Err() == nil {
			bd.log.Warn().Err(err).Str("group", sub.group.name).Str("topic", sub.name).Msg("the topic is not delivered yet; trying again")
		}
	}
}

// unbindDeleted takes subscriptions off topics that do not exist any more.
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

// predates tells whether t was there when a group registered for it, although this broker has not heard of it before now: it
// is not new to the group then.
func (bd *binder) predates(t topology.Topic, since time.Time) bool {
	return !t.Created.IsZero() && t.Created.Before(since.Add(-clockSkew))
}
