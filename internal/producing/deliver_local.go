package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// isGenerationOver reports whether a batch was rejected because its generation has ended.
func isGenerationOver(err error) bool {
	return errors.Is(err, topology.ErrGenerationClosed) || errors.Is(err, topology.ErrNotLeader)
}

// localAttempt is one call of the Replicator.
type localAttempt struct {
	appends  []data.Append
	pointers []*data.Append
	pending  []*batch // parallel to pointers
	stamps   []stamp  // likewise

	began, ended time.Time
}

// run touches no delivery state, so it may run outside the commit loop.
func (at *localAttempt) run(ctx context.Context, r Replicator, gen topology.GenerationID, ordered func()) {
	if len(at.pending) == 0 {
		return
	}
	at.began = time.Now()
	r.Append(ctx, gen, at.pointers, ordered)
	at.ended = time.Now()
}

// appendLocal writes the batches of g in a generation that this broker leads.
func (pl *pipeline) appendLocal(g *leaderBatches, until time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	pl.prepare(ctx, g, &pl.local)
	pl.local.run(ctx, pl.c.cfg.Replicator, g.gen, nil)
	pl.settleLocal(ctx, g.gen, &pl.local)
}

// settleLocal applies the results of an attempt. Batches that can be retried stay unsettled.
func (pl *pipeline) settleLocal(ctx context.Context, gen topology.GenerationID, at *localAttempt) {
	if slices.ContainsFunc(at.pointers, func(a *data.Append) bool { return a.Err == nil }) {
		pl.pace.observe(at.ended.Sub(at.began))
	}
	unknown := false
	for i, rb := range at.pending {
		a := at.pointers[i]
		if rb.sequenced {
			pl.c.sequences.Settle(rb.dest.log, rb.producer(), a.Base, a.Version, a.Err)
		}
		switch {
		case a.Err == nil:
			end := a.Base + topology.Offset(rb.records)
			if !rb.dest.internal {
				pl.c.reportCommitted(a, at.stamps[i])
				snapshotWaits := pl.c.sequences.Committed(rb.dest.log, gen.Version, end)
				pl.window.paused = pl.window.paused || snapshotWaits
			}
			if err := pl.copyRule(rb, gen).await(ctx, end, gen.Version, at.ended); err != nil {
				pl.reject(rb, err)
			} else {
				pl.settleWritten(rb, a.Base, gen.Version)
			}
		case at.mayRetry(i):
			rb.err = fmt.Errorf("%w: %w", topology.ErrUnavailable, a.Err)
		case isGenerationOver(a.Err) && rb.dest.pinned != 0:
			pl.reject(rb, errMoved)
		case isGenerationOver(a.Err):
			pl.reject(rb, fmt.Errorf("%w: %w", topology.ErrUnavailable, a.Err))
		default:
			unknown = unknown || isUnknown(a.Err)
			pl.reject(rb, a.Err)
		}
	}
	clear(at.pending)
	if unknown { // the Replicator may still read them
		at.appends, at.pointers = nil, nil
		return
	}
	clear(at.appends[:len(at.pointers)])
	clear(at.pointers)
}

// mayRetry reports whether pending batch i can be retried. It must be built here and rejected for a
// transient reason, and no later batch of its log may have been written.
func (at *localAttempt) mayRetry(i int) bool {
	rb, err := at.pending[i], at.pointers[i].Err
	if rb.from != nil || rb.dest.internal || rb.dest.pinned != 0 {
		return false
	}
	if !isGenerationOver(err) && (!errors.Is(err, topology.ErrUnavailable) || isUnknown(err)) {
		return false
	}
	for j := i + 1; j < len(at.pending); j++ {
		if at.pending[j].dest.log == rb.dest.log && at.pointers[j].Err == nil {
			return false
		}
	}
	return true
}

// prepare builds the appends for g in at. It drops duplicates among the batches
// that carry a sequence. A batch that must wait blocks the later batches of its log. Pipelined
// batches are exempt: their sequences order them, and one client must not fail another.
func (pl *pipeline) prepare(ctx context.Context, g *leaderBatches, at *localAttempt) {
	if cap(at.appends) < len(g.batches) {
		at.appends = make([]data.Append, 2*len(g.batches))
	}
	at.appends = at.appends[:cap(at.appends)]
	at.pointers, at.pending, pl.blocked = at.pointers[:0], at.pending[:0], pl.blocked[:0]
	at.stamps = at.stamps[:0]
	now, began := pl.c.now(), time.Now()
	var refused []*batch // by min.insync.replicas
	var full []*batch    // rejected because of their partition's backlog
	for k, rb := range g.batches {
		log := rb.dest.log
		if !rb.pipelined && slices.Contains(pl.blocked, log) {
			pl.postpone(rb, dedup.ErrBehind)
			continue
		}
		topic := pl.c.topicAt(rb.dest)
		if err := rb.checkWriter(&topic); err != nil {
			if rb.sequenced && rb.pipelined {
				pl.c.sequences.Refuse(log, rb.producer(), g.gen.Version, err)
			}
			pl.reject(rb, err)
			continue
		}
		if rb.txn != nil && !pl.admitTransactional(rb, g.gen) {
			continue
		}
		if !pl.admitPlaced(rb, &topic, g.gen) {
			continue
		}
		usesAppendTime := topic.Config.UsesAppendTime()
		if rb.sequenced {
			stored, err := pl.c.sequences.Admit(log, rb.producer(), g.gen, rb.inDoubt)
			if errors.Is(err, dedup.ErrGap) && rb.from == nil {
				pl.clearSequences(g.batches[k:], log)
				for _, o := range g.batches[k:] {
					if o.dest.log == log {
						o.sealed = pl.exclusive(o.sealed)
						pl.assignSequence(o)
					}
				}
				stored, err = pl.c.sequences.Admit(log, rb.producer(), g.gen, false)
			}
			switch {
			case err != nil && rb.pipelined:
				pl.reject(rb, err)
				continue
			case err != nil:
				pl.blockLog(rb, err)
				continue
			case stored != nil && pl.repeatsEndedTransaction(rb, stored):
				pl.reject(rb, core.ErrTxnSequence)
				continue
			case stored != nil:
				if err := pl.copyRule(rb, g.gen).confirm(ctx, stored.Base+topology.Offset(rb.records), stored.Version, began); err != nil {
					pl.reject(rb, err)
					continue
				}
				pl.c.metrics.duplicates.Inc()
				rb.duplicate = true
				if usesAppendTime {
					rb.appendTime = stored.AppendTime
				}
				pl.settle(rb, stored.Base, stored.Version, nil)
				continue
			}
		}
		if pl.rejectOutdated(rb, &topic) {
			continue
		}
		if err := pl.admitCopies(rb, g.gen, refused); err != nil {
			rb.err, refused = err, append(refused, rb)
			continue
		}
		if err := pl.admitBacklog(rb, &topic, full); err != nil {
			rb.err = err
			full = append(full, rb)
			continue
		}
		rb.sealed = pl.exclusive(rb.sealed)
		pl.c.untimely.observe(log, rb.sealed.Bytes, now)
		unstamped, _ := recordbatch.ParseHeader(rb.sealed.Bytes) // it was validated or built here
		switch {
		case rb.dest.imported:
		case usesAppendTime:
			rb.appendTime = now
			recordbatch.SetLogAppendTime(rb.sealed.Bytes, now)
		case rb.from == nil:
			recordbatch.SetAppendTime(rb.sealed.Bytes, now, localTimeSlack)
		default:
			recordbatch.SetAppendTime(rb.sealed.Bytes, now, 0)
		}
		n := len(at.pending)
		at.appends[n] = data.Append{Log: log, Version: g.gen.Version, Batch: rb.sealed.Bytes}
		isSkip := rb.dest.imported && unstamped.Records == 0 // a failover must not need free space
		at.appends[n].Internal = rb.dest.internal || rb.isMarker() || isSkip
		at.appends[n].Finishing = rb.dest.finishing || rb.decided
		at.appends[n].Base, at.appends[n].Placed = rb.placement()
		at.pointers = append(at.pointers, &at.appends[n])
		at.pending = append(at.pending, rb)
		at.stamps = append(at.stamps, stampOf(unstamped, rb.sealed.Bytes))
		pl.c.lent.lend(rb.sealed)
	}
	for _, rb := range append(refused, full...) { // only now, so that no batch behind them is taken for a gap
		if rb.sequenced {
			pl.c.sequences.Settle(rb.dest.log, rb.producer(), 0, 0, rb.err)
		}
		pl.reject(rb, rb.err)
	}
}

// topicAt returns the topic of a destination, or the zero Topic for an internal log.
func (c *Coalescer) topicAt(at *destination) (t topology.Topic) {
	if p := c.producer.Load(); p != nil && !at.internal {
		t, _ = p.cfg.Topics.Lookup(at.name)
	}
	return t
}

// blockLog postpones rb and the later batches of its log.
func (pl *pipeline) blockLog(rb *batch, err error) {
	if rb.from == nil && errors.Is(err, dedup.ErrStale) {
		pl.reject(rb, err) // its outcome will stay unknown
		return
	}
	pl.blocked = append(pl.blocked, rb.dest.log)
	pl.postpone(rb, err)
}

// postpone leaves rb for a retry by its sender or by this pipeline.
func (pl *pipeline) postpone(rb *batch, err error) {
	if rb.from != nil {
		pl.reject(rb, err)
		return
	}
	rb.err = err
}

// exclusive returns a buffer that is safe to modify: b, or a copy if b is shared.
func (pl *pipeline) exclusive(b *memory.Buffer) *memory.Buffer {
	if !b.Shared() {
		return b
	}
	defer b.Release()
	return copyOf(b.Bytes)
}

// producer returns the producer ID, epoch and sequence of a sequenced batch.
func (rb *batch) producer() dedup.Batch {
	h, err := recordbatch.ParseHeader(rb.sealed.Bytes)
	if err != nil {
		panic("producing: a sealed chunk has no header: " + err.Error())
	}
	b := dedup.BatchOf(h)
	b.Pipelined, b.Principal = rb.pipelined, rb.principal
	b.Follows = rb.follows
	return b
}
