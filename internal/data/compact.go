package data

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/spill"
)

// A compaction pass brings one replica of a log to its target and horizon (design.md, C1-C5):
//
//  1. Close the last segment if the target lies in it, and checkpoint, so that the journal no longer
//     refers to any byte below the target. Set lost records aside (isolateLost).
//  2. Mark: sort the (key hash, offset) pairs of all records below the target. All but the last of
//     each key are dead, as are tombstones below the horizon, aborted records and markers.
//     Sort the dead offsets.
//  3. Sweep: copy each segment without its dead records, merging small ones, and swap the copy in.
//     Committed batches lose their transactional attribute, so no outcome is needed there again.
//  4. Record the pass as complete.
//
// Segments are swapped in offset order, so a tombstone never goes before the records that it deletes.
// An interrupted pass leaves a correct log and is simply repeated. Both sorts spill to disk: a key map
// in memory would need one rewrite of the log for each mapful of keys.

// ErrCompactionDeferred means that a pass cannot run yet, or was overtaken by a change to the log.
var ErrCompactionDeferred = errors.New("compaction deferred")

// CompactOptions holds what the store cannot know about a log. All functions are required.
type CompactOptions struct {
	// Lost reports whether missing or damaged records are permanently lost. Any others below the
	// target defer the pass.
	Lost func(OffsetRange) bool
	// Pinned reports whether a batch must stay unchanged for now, which defers the pass.
	Pinned func(recordbatch.Header) bool
	// Aborted reports the outcome of a transactional batch below the target. An error ends the pass.
	Aborted func(recordbatch.Header) (bool, error)
}

// producerRetention is how long a batch keeps its own header and producer fields, from which a
// new leader recognizes retries.
const producerRetention = time.Hour

// Compact runs a compaction pass if the log is behind its target or horizon. Appends and reads
// continue meanwhile. Calls must not overlap.
func (s *Store) Compact(ctx context.Context, id topology.LogID, opt CompactOptions) error {
	l := s.logs.lookup(id)
	p := compactionPass{compactor: s.compactor, log: l, opt: opt, state: compactionOf(l)}
	if p.state.Done() {
		return nil
	}
	run := p.run
	if s.reserve.IsFull() && p.lacksRecords() {
		run = p.runPartial
	}
	err := run(ctx)
	if _, ok := errors.AsType[*OutOfRange](err); ok {
		return ErrCompactionDeferred
	}
	return err
}

type compactionPass struct {
	compactor *compactor
	log       *log
	opt       CompactOptions
	state     checkpoint.Compaction // at the start of the pass

	partial bool // see runPartial

	dead      *spill.Sorter // offsets of the records to remove
	anonymous OffsetRange   // batches that lose their producer fields
	settled   OffsetRange   // batches that lose their transactional attribute, and markers

	readBuf, batchBuf []byte
	decoder           recordbatch.Decoder
	builder           recordbatch.Builder
}

func (p *compactionPass) run(ctx context.Context) error {
	if p.lacksRecords() {
		return ErrCompactionDeferred
	}
	if err := p.rewrite(ctx); err != nil {
		return err
	}
	p.compactor.checkpoints.flushMu.Lock()
	defer p.compactor.checkpoints.flushMu.Unlock()
	c := compactionOf(p.log)
	if c.Fills != p.state.Fills {
		return ErrCompactionDeferred
	}
	c.Cleaned, c.Purged = max(c.Cleaned, p.state.Target), p.state.Horizon
	return p.compactor.saveCompaction(p.log, c)
}

// runPartial compacts the records that a full replica has, because it needs the space to fetch the
// others (C2). It keeps tombstones and producer fields, and counts as an interrupted pass.
func (p *compactionPass) runPartial(ctx context.Context) error {
	p.partial, p.state.Horizon = true, 0
	p.state.Target = min(p.state.Target, p.log.info().End)
	input := int64(p.state.Target) + p.state.Fills
	if input == p.log.partialPass || len(p.log.damagedRanges()) > 0 {
		return ErrCompactionDeferred
	}
	if err := p.rewrite(ctx); err != nil {
		return err
	}
	p.log.partialPass = input
	return ErrCompactionDeferred
}

// lacksRecords reports whether repair has yet to fetch records below the target.
func (p *compactionPass) lacksRecords() bool {
	target := p.state.Target
	return slices.ContainsFunc(p.log.missing(target), func(g OffsetRange) bool { return g.From < target && !p.opt.Lost(g) })
}

// rewrite removes the dead records below the target.
func (p *compactionPass) rewrite(ctx context.Context) error {
	extents, err := p.begin()
	if err != nil {
		return err
	}
	p.dead = p.log.scratch().NewSorter("offsets", p.log.cfg.sortEntries)
	defer p.dead.File.Remove()
	if err := p.mark(ctx, extents); err != nil {
		return err
	}
	for len(extents) > 0 {
		n, err := p.sweep(ctx, extents)
		if err != nil {
			return err
		}
		extents = extents[n:]
	}
	return nil
}

// begin returns the segments to compact, which are closed, committed and checkpointed.
func (p *compactionPass) begin() ([]extent, error) {
	l, target := p.log, p.state.Target
	p.compactor.checkpoints.flushMu.Lock()
	defer p.compactor.checkpoints.flushMu.Unlock()
	if err := p.compactor.freezeBelow(l, target); err != nil {
		return nil, err
	}
	lost, err := p.isolateLost()
	if err != nil {
		return nil, err
	}
	extents, err := l.extents(target)
	if n := len(extents); n > 0 && extents[n-1].until > l.highWatermark() {
		return nil, ErrCompactionDeferred // its tail may still be truncated
	}
	return withoutLost(extents, lost), err
}

// each calls fn with the batches of [from, to).
func (p *compactionPass) each(ctx context.Context, from, to topology.Offset, fn func(Batch) error) error {
	for from < to && ctx.Err() == nil {
		res, buf, err := p.log.read(from, to, spill.IOBytes, p.readBuf)
		switch p.readBuf = buf; {
		case err != nil:
			return err
		case len(res.Damaged)+len(res.Missing) > 0 || res.Next == from:
			return ErrCompactionDeferred // until repair restores the records or declares them lost
		}
		for _, c := range res.Batches {
			if err := fn(c); err != nil {
				return err
			}
		}
		from = res.Next
	}
	return ctx.Err()
}

// mark computes p.dead, p.anonymous and p.settled.
func (p *compactionPass) mark(ctx context.Context, extents []extent) error {
	keys := p.log.scratch().NewSorter("keys", p.log.cfg.sortEntries)
	defer keys.File.Remove()
	seed1, seed2 := maphash.MakeSeed(), maphash.MakeSeed() // secret, so that no client can craft a collision
	expired := !p.partial
	p.anonymous.From, p.settled.From = maxOffset, maxOffset
	// The last committed record stays, so that a consumer that commits it reaches the end of the log.
	// An expired tombstone therefore dies only when another record follows.
	tombstone := topology.Offset(-1)
	markBatch := func(c Batch) error {
		h := c.Header
		if p.opt.Pinned(h) {
			return ErrCompactionDeferred
		}
		// Producers are forgotten in log order. Otherwise an old batch could pass for a producer's last.
		expired = expired && p.log.cfg.age(h.AppendTime()).Abs() >= producerRetention
		if expired && h.ProducerID >= 0 {
			p.anonymous = OffsetRange{From: min(p.anonymous.From, h.BaseOffset), To: h.Next()}
		}
		if h.Transactional() {
			if live, err := p.markTransactional(c); !live || err != nil {
				return err
			}
		}
		records, err := p.decoder.Decode(c.Bytes)
		for i := 0; i < len(records) && err == nil; i++ {
			r := &records[i]
			if tombstone >= 0 {
				err, tombstone = p.dead.Add(spill.Entry{Offset: tombstone}), -1
			}
			if err != nil || r.Key == nil { // written before the topic was compacted; nothing supersedes it
				continue
			}
			err = keys.Add(spill.Entry{Key: [2]uint64{maphash.Bytes(seed1, r.Key), maphash.Bytes(seed2, r.Key)}, Offset: r.Offset})
			if r.Value == nil && r.Offset < p.state.Horizon {
				tombstone = r.Offset
			}
		}
		return err
	}
	for _, e := range extents {
		if err := p.each(ctx, e.from, min(e.until, p.state.Target), markBatch); err != nil {
			return err
		}
	}
	err := keys.Sort()
	for err == nil && keys.Peek() != spill.End {
		e := keys.Peek()
		if err = errors.Join(keys.Next(), ctx.Err()); err == nil && keys.Peek().Key == e.Key {
			err = p.dead.Add(spill.Entry{Offset: e.Offset})
		}
	}
	if err != nil {
		return err
	}
	return p.dead.Sort()
}

// markTransactional reports whether a transactional batch is committed, and otherwise marks it as
// dead. The marker just below the target stays, so that a log never ends in removed offsets (C3).
func (p *compactionPass) markTransactional(c Batch) (live bool, err error) {
	h := c.Header
	if h.Control() && h.Next() == p.state.Target {
		return false, nil
	}
	p.settled = OffsetRange{From: min(p.settled.From, h.BaseOffset), To: h.Next()}
	if !h.Control() {
		if aborted, err := p.opt.Aborted(h); !aborted || err != nil {
			return true, err
		}
	}
	// No pass has rewritten a transactional batch, so it has a record at each offset.
	for at := h.BaseOffset; at < h.Next() && err == nil; at++ {
		err = p.dead.Add(spill.Entry{Offset: at})
	}
	return false, err
}

// sweep replaces the first n extents with one segment, or skips one that needs no change.
func (p *compactionPass) sweep(ctx context.Context, extents []extent) (n int, _ error) {
	limit, _ := p.log.segmentLimits()
	if p.log.reserve.IsFull() {
		limit = min(limit, 2*spill.IOBytes) // a merge frees its inputs only at the end
	}
	absorbs := func(size int64, i int) bool {
		return size < limit/2 && i < len(extents) && extents[i].seg.Base == extents[i-1].until
	}
	first := extents[0]
	overlaps := func(r OffsetRange) bool { return r.From < first.until && first.from < r.To }
	changes := p.dead.Peek().Offset < first.until || overlaps(p.anonymous) || overlaps(p.settled)
	if !changes && !absorbs(first.size, 1) {
		return 1, nil
	}
	w := newSegmentWriter(p.log, first.seg.Base)
	for ; n == 0 || absorbs(w.file.Size, n); n++ {
		if err := p.each(ctx, extents[n].from, extents[n].until, func(c Batch) error { return p.sweepBatch(w, c) }); err != nil {
			w.file.Remove()
			return 0, err
		}
	}
	return n, p.compactor.swapIn(p.log, w, extents[:n], p.state.Fills)
}

// sweepBatch writes the surviving records of a batch.
func (p *compactionPass) sweepBatch(w *segmentWriter, c Batch) error {
	h := c.Header
	settles := h.Transactional() && h.Next() <= p.settled.To
	switch {
	case h.Control() && !settles:
		return w.append(h, c.Bytes)
	case h.Control(), h.ProducerID >= 0 && h.Next() <= p.anonymous.To:
		h = h.Covering(h.BaseOffset, h.Next())
	case p.dead.Peek().Offset < h.Next():
		h = h.WithoutTransaction()
	case settles:
		return w.append(recordbatch.ClearTransactional(h, c.Bytes), c.Bytes)
	default:
		return w.append(h, c.Bytes)
	}
	records, err := p.decoder.Decode(c.Bytes)
	if err != nil {
		return err
	}
	kept := records[:0]
	for _, r := range records {
		if r.Offset != p.dead.Peek().Offset {
			kept = append(kept, r)
		}
		for r.Offset == p.dead.Peek().Offset { // a tombstone can be both expired and superseded
			if err := p.dead.Next(); err != nil {
				return err
			}
		}
	}
	w.removed += len(records) - len(kept)
	p.batchBuf, h = p.builder.Rebuild(p.batchBuf[:0], h, kept)
	return w.append(h, p.batchBuf)
}

func (l *log) scratch() spill.Scratch {
	return spill.Scratch{Dir: l.dir, Log: l.id, Reserve: l.reserve, Written: l.metrics.compactionBytes}
}

// Compaction works around damaged records that no broker can restore (C2):
//
//  1. The segment is split behind them, so that they are the end of their segment.
//  2. The pass treats that segment as ending where they begin.
//  3. Its compacted copy therefore ends early, which reads report as the same damaged range.
//
// Covering the range with an empty batch would be simpler, but readers and `cluster verify` could
// then no longer tell lost records from superseded ones.

// isolateLost performs step 1 for the segments below the target, which are frozen, and returns the
// lost ranges. The caller holds flushMu.
func (p *compactionPass) isolateLost() ([]OffsetRange, error) {
	l := p.log
	lost := slices.DeleteFunc(l.damagedRanges(), func(r OffsetRange) bool { return !p.opt.Lost(r) })
	isLost := func(d segment.Damage) bool {
		return d.Base >= 0 && d.Base < p.state.Target &&
			slices.ContainsFunc(lost, func(r OffsetRange) bool { return r.From < d.To && d.To <= r.To })
	}
	if err := p.compactor.splitAfterDamage(l, isLost); err != nil {
		return nil, err
	}
	// A split leaves the old file at its full length, and no pass rewrites a segment that has only
	// lost records.
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.damaged {
		i := l.segmentFor(d.Base)
		if !isLost(d) || d.From > max(d.Base, l.start) || i < 0 {
			continue
		}
		seg := l.segs[i]
		size, err := p.log.dir.Size(l.id, seg.Base)
		if err == nil && size > seg.Size {
			l.rewrites++
			err = l.truncateFile(seg, seg.Size)
		}
		if err != nil {
			return nil, err
		}
	}
	return lost, nil
}

// withoutLost ends each extent at its first lost record, and drops those that become empty.
func withoutLost(extents []extent, lost []OffsetRange) []extent {
	for i := range extents {
		e := &extents[i]
		for _, r := range lost {
			if r.From < e.until && e.until <= r.To {
				e.until = r.From
			}
		}
	}
	return slices.DeleteFunc(extents, func(e extent) bool { return e.until <= e.from })
}

// swapDamage updates the known damage after a swap. Lost records that followed the last batch of the
// replaced segments now lie at the end of the new file. The caller holds mu.
func (l *log) swapDamage(swap checkpoint.SwapIntent) {
	var kept []segment.Damage
	for _, d := range l.damaged {
		switch {
		case d.Base < swap.Base || d.Base >= swap.Until:
			kept = append(kept, d)
		case d.From >= swap.Until:
			kept = append(kept, segment.Damage{From: d.From, To: d.To, Base: swap.Base, Pos: swap.Size, End: swap.Size})
		}
	}
	l.damaged = kept
}
