package replication

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// windowPollEvery is how often an Append checks a full window.
const windowPollEvery = time.Millisecond

// call is a waiting Append.
type call struct {
	batches []*data.Append
	done    chan struct{} // receives one value when the batches are resolved
}

var calls = sync.Pool{New: func() any { return &call{done: make(chan struct{}, 1)} }}

// batchBuffers returns the buffers of a group commit to their owner after the last Release.
type batchBuffers struct {
	ref     Ref
	bufs    [][]byte
	release func([]byte)
}

var batchBuffersPool pool[batchBuffers]

func (b *batchBuffers) free() {
	for i, buf := range b.bufs {
		b.release(buf)
		b.bufs[i] = nil
	}
	b.bufs = b.bufs[:0]
	batchBuffersPool.Put(b)
}

// Append appends batches as the leader of gen, and returns when each is resolved or ctx has ended.
// Err of each is then nil, if it is committed at Base, or wraps
//
//   - topology.ErrGenerationClosed: not written; retry in the next generation;
//   - topology.ErrNotLeader, ErrUnavailable, ErrDiskFull or ErrUnknownTopic: not written;
//   - *topology.OffsetMismatch: not written, because it is Placed and Base is not the next offset;
//   - topology.ErrOutcomeUnknown: it may or may not be committed.
//
// Append writes Base and Version into the batches, and owns them until it calls Config.Release.
//
// Once every batch has an offset, it calls ordered, unless that is nil. The caller may then append
// behind them (P16). It does not in a generation without followers, where only the disk delays a commit.
func (r *Runner) Append(ctx context.Context, gen topology.GenerationID, batches []*data.Append, ordered func()) {
	began := time.Now()
	b := batchBuffersPool.take(func(b *batchBuffers) { b.ref.free = b.free })
	b.release = r.cfg.Release
	b.ref.holders.Store(1)
	for _, a := range batches {
		b.bufs = append(b.bufs, a.Batch)
		if a.Err, a.Version = nil, 0; !a.Placed {
			a.Base = 0
		}
	}
	all := batches
	batches = r.admit(ctx, gen, r.awaitWindow(ctx, gen, batches))
	if len(batches) == 0 {
		b.ref.Release()
		return
	}
	c := calls.Get().(*call)
	c.batches = batches
	inline := r.needsLocalWrite(gen)

	r.mu.Lock()
	r.lastCall++
	id := r.lastCall
	r.calls[id] = c
	r.inline = inline
	r.commitEvent = GroupCommit{ID: id, Gen: gen, Batches: batches, Ref: &b.ref}
	effects := r.core.Step(r.cfg.Now(), &r.commitEvent)
	assigned := 0
	for _, a := range batches {
		if a.Version == 0 {
			continue // it has no offset
		}
		assigned++
		if h, err := recordbatch.ParseHeader(a.Batch); err == nil {
			r.cfg.OnAppended(a.Log, h, a.Batch)
		}
	}
	r.dispatch(effects)
	store := r.inlineStore
	r.inlineStore, r.inline = nil, false
	g := r.core.gens.byID[gen]
	deferred := g.defers()
	mayOverlap := assigned == len(all) && len(g.lead.followers) > 0
	r.unlock()

	if mayOverlap && ordered != nil {
		ordered()
	}
	if store != nil {
		r.store(store)
	}
	if deferred {
		defer time.AfterFunc(overdueAfter, func() { r.step(Overdue{Gen: gen}) }).Stop()
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if !r.abandon(id, c) {
			<-c.done
		}
	}
	c.batches = nil
	calls.Put(c)
	r.metrics.appended(all, began)
}

// needsLocalWrite reports whether gen cannot commit without the local disk. The caller of Append
// must then wait for the write anyway, and so performs it.
func (r *Runner) needsLocalWrite(gen topology.GenerationID) bool {
	return slices.ContainsFunc(*r.led.Load(), func(v view) bool { return v.id == gen && v.needsLocalWrite })
}

// awaitWindow waits while the window of gen is full, as when the local disk trails the followers.
// If ctx ends first, it fails the batches and returns none.
func (r *Runner) awaitWindow(ctx context.Context, gen topology.GenerationID, batches []*data.Append) []*data.Append {
	for !r.fitsWindow(gen, batches) {
		r.step(Overdue{Gen: gen}) // deferred group commits occupy the window
		if wait.Sleep(ctx, windowPollEvery) {
			continue
		}
		for _, a := range batches {
			a.Err = fmt.Errorf("append to %s: %w: the replication window is full, waiting for a quorum or the local disk", a.Log, topology.ErrUnavailable)
		}
		return nil
	}
	return batches
}

// fitsWindow reports whether the Core can accept the batches now, or rejects them for a reason that
// waiting would not remove.
func (r *Runner) fitsWindow(gen topology.GenerationID, batches []*data.Append) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.core
	g := c.gens.byID[gen]
	if g == nil || g.sealed || g.lead.stopped || g.lead.pendingBytes == 0 || c.leader.quorumLacksSpace(g) {
		return true
	}
	bytes := g.lead.pendingBytes
	for _, a := range batches {
		bytes += int64(len(a.Batch))
	}
	return bytes <= c.cfg.Window || c.leader.withoutQuorum(g) > c.cfg.Lease
}

// admit rejects the batches that the disk has no space for, before they get offsets (P1, P5).
// Internal logs may use the reserve. If that is used up and another replica can lead, they are
// admitted anyway: the write fails, and the other replica takes over.
func (r *Runner) admit(ctx context.Context, gen topology.GenerationID, batches []*data.Append) []*data.Append {
	var produce, internal int64
	for _, a := range batches {
		if a.Internal {
			internal += int64(len(a.Batch))
		} else {
			produce += int64(len(a.Batch))
		}
	}
	var noProduce error
	if produce > 0 {
		noProduce = r.cfg.Store.Admit(produce)
	}
	if noProduce != nil && r.awaitHandover(ctx, gen) {
		return batches // the Core rejects it, and the caller retries in the next generation
	}
	reserved := internal > 0 && r.cfg.Store.Admit(internal) != nil && !r.replaceable(gen)
	if noProduce == nil && !reserved {
		return batches
	}
	kept := make([]*data.Append, 0, len(batches))
	allowance := r.cfg.Store.LastDiskUsage().Allowance
	for _, a := range batches {
		err := noProduce
		size := int64(len(a.Batch))
		if a.Finishing && size <= allowance {
			allowance -= size
			err = nil
		}
		if a.Internal {
			err = nil
			if reserved {
				err = r.cfg.Store.EnsureSpace(a.Log, internal)
			}
		}
		if err == nil {
			kept = append(kept, a)
		} else {
			a.Err = fmt.Errorf("append to %s: %w", a.Log, err)
		}
	}
	return kept
}

// awaitHandover holds back records that the local disk has no space for while a follower is about
// to take over (O19). It reports whether gen has ended, so that they can go to the next leader.
func (r *Runner) awaitHandover(ctx context.Context, gen topology.GenerationID) bool {
	for {
		failure := r.watched.failing()
		r.mu.Lock()
		g := r.core.gens.byID[gen]
		ended := g == nil || g.sealed
		expected := !ended && failure != nil && r.core.leader.followersWithSpace(g) >= topology.Majority(len(g.lead.followers)+1) &&
			r.cfg.Now().Sub(wait.Later(failure.since, g.opened)) < handoverTimeouts*r.core.cfg.FailureTimeout
		r.mu.Unlock()
		if !expected || !wait.Sleep(ctx, 10*windowPollEvery) {
			return ended
		}
	}
}

// replaceable reports whether the followers of gen have the space for a majority on their own.
func (r *Runner) replaceable(gen topology.GenerationID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.core.gens.byID[gen]
	return g == nil || len(g.lead.followers) >= 2 && !r.core.leader.quorumLacksSpace(g)
}

// resolve passes the results to the waiting Append. mu is held.
func (r *Runner) resolve(e *Resolve) {
	c := r.calls[e.ID]
	if c == nil {
		return // abandoned
	}
	delete(r.calls, e.ID)
	for i, a := range c.batches {
		a.Base, a.Err = e.Bases[i], e.Errs[i]
	}
	c.done <- struct{}{}
}

// abandon fails a call and returns true, unless it was resolved meanwhile.
func (r *Runner) abandon(id uint64, c *call) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls[id] != c {
		return false
	}
	delete(r.calls, id)
	for _, a := range c.batches {
		if a.Version == 0 { // it has no offset, so its producer's next batch must not follow it
			a.Err = fmt.Errorf("append to %s: %w: the log is not accepting writes", a.Log, topology.ErrUnavailable)
			continue
		}
		a.Err = fmt.Errorf("append to %s: %w: not yet acknowledged by a quorum", a.Log, topology.ErrOutcomeUnknown)
	}
	return true
}
