package replication

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// call is an Append that waits.
type call struct {
	round []*data.Append
	done  chan struct{} // one token when the fate of the round is known
}

var calls = sync.Pool{New: func() any { return &call{done: make(chan struct{}, 1)} }}

// batches are the buffers of a round, which go back to their owner when nobody needs them any more.
type batches struct {
	ref     Ref
	bufs    [][]byte
	release func([]byte)
}

var batchesPool sync.Pool

func takeBatches() *batches {
	if b, ok := batchesPool.Get().(*batches); ok {
		return b
	}
	b := &batches{}
	b.ref.free = b.free
	return b
}

func (b *batches) free() {
	for i, buf := range b.bufs {
		b.release(buf)
		b.bufs[i] = nil
	}
	b.bufs = b.bufs[:0]
	batchesPool.Put(b)
}

// Append appends chunks as leader of gen, and returns when the fate of each is known or ctx has ended. Err of each is
// then nil (it is on a majority, and Base is its offset), or wraps
//
//   - topology.ErrGenerationClosed: not written, and never will be: write it in the next generation;
//   - topology.ErrNotLeader, ErrUnavailable, ErrDiskFull, ErrUnknownTopic: not written;
//   - topology.ErrOutcomeUnknown: ctx has ended before.
//
// Base and Version are written into the batches. They belong to the Runner from the call on, which gives them back with
// Config.Release.
func (r *Runner) Append(ctx context.Context, gen topology.GenerationID, round []*data.Append) {
	began := time.Now()
	b := takeBatches()
	b.release = r.cfg.Release
	b.ref.holders.Store(1)
	for _, a := range round {
		b.bufs = append(b.bufs, a.Batch)
		a.Err, a.Base, a.Version = nil, 0, 0
	}
	all := round
	round = r.admit(ctx, gen, r.await(ctx, gen, round))
	if len(round) == 0 {
		b.ref.Release()
		return
	}
	c := calls.Get().(*call)
	c.round = round
	inline := r.small(gen)

	r.mu.Lock()
	r.lastCall++
	id := r.lastCall
	r.calls[id] = c
	r.inline = inline
	r.roundEv = Round{ID: id, Gen: gen, Chunks: round, Ref: &b.ref}
	effects := r.core.Step(r.cfg.Now(), &r.roundEv)
	for _, a := range round {
		if a.Version == 0 {
			continue // no offset was given
		}
		if h, err := recordbatch.ParseHeader(a.Batch); err == nil {
			r.cfg.OnAppended(a.Log, h, a.Batch)
		}
	}
	r.begin(effects)
	mine := r.mine
	r.mine, r.inline = nil, false
	deferred := r.core.gens[gen].defers()
	r.unlock()

	if mine != nil {
		r.store(mine)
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
	c.round = nil
	calls.Put(c)
	r.metrics.appended(all, began)
}

// small tells whether a generation has no majority without the own disk: then whoever appends may as well write.
func (r *Runner) small(gen topology.GenerationID) bool {
	for _, v := range *r.views.Load() {
		if v.id == gen {
			return v.small
		}
	}
	return false
}

// admit refuses chunks for which there is no room on disk, before offsets are given (P1, P5): produce where only the reserve is
// left, positions and topics where that is used up too. Where another replica can lead instead, these are given their offsets
// all the same: the write fails, and the other one takes over.
func (r *Runner) admit(ctx context.Context, gen topology.GenerationID, round []*data.Append) []*data.Append {
	var produce, internal int64
	for _, a := range round {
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
	if noProduce != nil && r.awaitHandOver(ctx, gen) {
		return round // the Core rejects it, and the caller retries in the next generation
	}
	reserved := internal > 0 && r.cfg.Store.Admit(internal) != nil && !r.replaceable(gen)
	if noProduce == nil && !reserved {
		return round
	}
	kept := make([]*data.Append, 0, len(round))
	for _, a := range round {
		err := noProduce
		if a.Internal {
			err = nil
			if reserved {
				err = r.cfg.Store.EnsureRoom(a.Log, internal)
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

// replaceable tells whether others have the room for a majority without this broker, which leads gen.
func (r *Runner) replaceable(gen topology.GenerationID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.core.gens[gen]
	return g == nil || len(g.followers) >= 2 && !r.core.crowded(g)
}

// resolve tells a caller the fate of its round. mu is held.
func (r *Runner) resolve(e *Resolve) {
	c := r.calls[e.ID]
	if c == nil {
		return // it has given up
	}
	delete(r.calls, e.ID)
	for i, a := range c.round {
		a.Base, a.Err = e.Bases[i], e.Errs[i]
	}
	c.done <- struct{}{}
}

// abandon gives a call up, unless its fate has become known meanwhile.
func (r *Runner) abandon(id uint64, c *call) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls[id] != c {
		return false
	}
	delete(r.calls, id)
	for _, a := range c.round {
		if a.Version == 0 { // it has no offset, so its producer's next batch must not follow it
			a.Err = fmt.Errorf("append to %s: %w: the log is not accepting writes", a.Log, topology.ErrUnavailable)
			continue
		}
		a.Err = fmt.Errorf("append to %s: %w: not yet acknowledged by a quorum", a.Log, topology.ErrOutcomeUnknown)
	}
	return true
}
