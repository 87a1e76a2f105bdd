package data

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// A compaction pass brings one replica of a log to its target and horizon (design.md, C1-C5):
//
//  1. Close the last segment if the target lies in it, and checkpoint, so that the journal no longer
//     refers to any byte below the target. Set lost records aside (compact_lost.go).
//  2. Mark: sort the (key hash, offset) pairs of all records below the target. All but the last of
//     each key are dead, as are tombstones below the horizon. Sort the dead offsets.
//  3. Sweep: copy each segment without its dead records, merging small segments, and swap the copy
//     in (compact_swap.go).
//  4. Record the pass as complete.
//
// Segments are swapped in offset order, so a tombstone never goes before the records that it deletes.
// An interrupted pass leaves a correct log and is simply repeated.
//
// Both sorts spill to disk. A key map in memory would need one pass, and one rewrite of the log,
// for each mapful of keys.

// ErrCompactionDeferred means that a pass cannot run yet, or was overtaken by a change to the log.
var ErrCompactionDeferred = errors.New("compaction deferred")

// CompactOptions holds what the store cannot know about a log. Both functions are required.
type CompactOptions struct {
	// Lost reports whether missing or damaged records are permanently lost. Any others below the
	// target defer the pass.
	Lost func(OffsetRange) bool
	// Pinned reports whether a batch must stay unchanged for now, which defers the pass.
	Pinned func(recordbatch.Header) bool
}

const (
	// producerRetention is how long a batch keeps its own header and producer fields, from which a
	// new leader recognizes retries.
	producerRetention = time.Hour
	compactionIOBytes = 256 << 10
)

// Compact runs a compaction pass if the log is behind its target or horizon. Appends and reads
// continue meanwhile. Calls must not overlap.
func (s *Store) Compact(ctx context.Context, id topology.LogID, opt CompactOptions) error {
	l := s.lookup(id)
	p := compactionPass{s: s, l: l, opt: opt, state: compactionOf(l)}
	if p.state.Done() {
		return nil
	}
	run := p.run
	if s.room.isFull() && p.lacksRecords() {
		run = p.runPartial
	}
	err := run(ctx)
	var removed *OutOfRange
	if errors.As(err, &removed) {
		return ErrCompactionDeferred
	}
	return err
}

type compactionPass struct {
	s     *Store
	l     *log
	opt   CompactOptions
	state compactionState // at the start of the pass

	partial bool // see runPartial

	dead      *spillSorter // offsets of the records to remove
	anonymous OffsetRange  // batches that lose their producer fields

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
	p.s.flushMu.Lock()
	defer p.s.flushMu.Unlock()
	c := compactionOf(p.l)
	if c.Fills != p.state.Fills {
		return ErrCompactionDeferred
	}
	c.Cleaned, c.Purged = max(c.Cleaned, p.state.Target), p.state.Horizon
	return p.s.saveCompaction(p.l, c)
}

// runPartial compacts the records that a full replica has, because it needs the space to fetch the
// others (C2). It keeps tombstones and producer fields, and counts as an interrupted pass.
func (p *compactionPass) runPartial(ctx context.Context) error {
	p.partial, p.state.Horizon = true, 0
	p.state.Target = min(p.state.Target, p.s.Info(p.l.id).End)
	input := int64(p.state.Target) + p.state.Fills
	if input == p.l.partialPass || len(p.s.Damaged(p.l.id)) > 0 {
		return ErrCompactionDeferred
	}
	if err := p.rewrite(ctx); err != nil {
		return err
	}
	p.l.partialPass = input
	return ErrCompactionDeferred
}

// lacksRecords reports whether repair has yet to fetch records below the target.
func (p *compactionPass) lacksRecords() bool {
	target := p.state.Target
	return slices.ContainsFunc(p.s.Gaps(p.l.id, target), func(g OffsetRange) bool { return g.From < target && !p.opt.Lost(g) })
}

// rewrite removes the dead records below the target.
func (p *compactionPass) rewrite(ctx context.Context) error {
	extents, err := p.begin()
	if err != nil {
		return err
	}
	p.dead = p.s.newSorter(p.l, "offsets")
	defer p.dead.file.remove()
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
	s, l, target := p.s, p.l, p.state.Target
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	if err := s.freezeBelow(l, target); err != nil {
		return nil, err
	}
	lost, err := p.isolateLost()
	if err != nil {
		return nil, err
	}
	extents, err := s.extents(l, target)
	if n := len(extents); n > 0 && extents[n-1].until > s.HighWatermark(l.id) {
		return nil, ErrCompactionDeferred // its tail may still be truncated
	}
	return withoutLost(extents, lost), err
}

// each calls fn with the batches of [from, to).
func (p *compactionPass) each(ctx context.Context, from, to topology.Offset, fn func(Chunk) error) error {
	for from < to && ctx.Err() == nil {
		res, buf, err := p.s.ReadTo(p.l.id, from, to, compactionIOBytes, p.readBuf)
		switch p.readBuf = buf; {
		case err != nil:
			return err
		case len(res.Damaged)+len(res.Missing) > 0 || res.Next == from:
			return ErrCompactionDeferred // until repair restores the records or declares them lost
		}
		for _, c := range res.Chunks {
			if err := fn(c); err != nil {
				return err
			}
		}
		from = res.Next
	}
	return ctx.Err()
}

// mark computes p.dead and p.anonymous.
func (p *compactionPass) mark(ctx context.Context, extents []extent) error {
	keys := p.s.newSorter(p.l, "keys")
	defer keys.file.remove()
	seed1, seed2 := maphash.MakeSeed(), maphash.MakeSeed() // secret, so that no client can craft a collision
	now, expired := p.s.cfg.Now(), !p.partial
	p.anonymous.From = maxOffset
	markBatch := func(c Chunk) error {
		h := c.Header
		if p.opt.Pinned(h) {
			return ErrCompactionDeferred
		}
		// Producers are forgotten in log order. Otherwise an old batch could pass for a producer's last.
		expired = expired && ageOf(now, h.AppendTime()).Abs() >= producerRetention
		if expired && h.ProducerID >= 0 {
			p.anonymous = OffsetRange{min(p.anonymous.From, h.BaseOffset), h.Next()}
		}
		records, err := p.decoder.Decode(c.Bytes)
		for i := 0; i < len(records) && err == nil; i++ {
			r := &records[i]
			if r.Key == nil { // written before the topic was compacted; nothing supersedes it
				continue
			}
			err = keys.add(sortEntry{[2]uint64{maphash.Bytes(seed1, r.Key), maphash.Bytes(seed2, r.Key)}, r.Offset})
			// The last record stays, so that a consumer that commits it reaches the end of the log.
			if err == nil && r.Value == nil && r.Offset < min(p.state.Horizon, p.state.Target-1) {
				err = p.dead.add(sortEntry{offset: r.Offset})
			}
		}
		return err
	}
	for _, e := range extents {
		if err := p.each(ctx, e.from, min(e.until, p.state.Target), markBatch); err != nil {
			return err
		}
	}
	err := keys.sort()
	for err == nil && keys.peek() != lastEntry {
		e := keys.peek()
		if err = errors.Join(keys.next(), ctx.Err()); err == nil && keys.peek().key == e.key {
			err = p.dead.add(sortEntry{offset: e.offset})
		}
	}
	if err != nil {
		return err
	}
	return p.dead.sort()
}

// sweep replaces the first n extents with one segment, or skips one that needs no change.
func (p *compactionPass) sweep(ctx context.Context, extents []extent) (n int, _ error) {
	limit, _ := p.s.segmentLimits(p.l.id.Topic)
	if p.s.room.isFull() {
		limit = min(limit, 2*compactionIOBytes) // a merge frees its inputs only at the end
	}
	absorbs := func(size int64, i int) bool {
		return size < limit/2 && i < len(extents) && extents[i].seg.base == extents[i-1].until
	}
	first := extents[0]
	changes := p.dead.peek().offset < first.until || p.anonymous.From < first.until && first.from < p.anonymous.To
	if !changes && !absorbs(first.size, 1) {
		return 1, nil
	}
	w := p.s.newSegmentWriter(p.l, first.seg.base)
	for ; n == 0 || absorbs(w.file.size, n); n++ {
		if err := p.each(ctx, extents[n].from, extents[n].until, func(c Chunk) error { return p.sweepBatch(w, c) }); err != nil {
			w.file.remove()
			return 0, err
		}
	}
	return n, p.s.swapIn(p.l, w, extents[:n], p.state.Fills)
}

// sweepBatch writes the surviving records of a batch.
func (p *compactionPass) sweepBatch(w *segmentWriter, c Chunk) error {
	h := c.Header
	if h.ProducerID >= 0 && h.Next() <= p.anonymous.To {
		h = h.Covering(h.BaseOffset, h.Next())
	} else if p.dead.peek().offset >= h.Next() {
		return w.append(h, c.Bytes)
	}
	records, err := p.decoder.Decode(c.Bytes)
	if err != nil {
		return err
	}
	kept := records[:0]
	for _, r := range records {
		if r.Offset != p.dead.peek().offset {
			kept = append(kept, r)
		}
		for r.Offset == p.dead.peek().offset { // a tombstone can be both expired and superseded
			if err := p.dead.next(); err != nil {
				return err
			}
		}
	}
	w.removed += len(records) - len(kept)
	p.batchBuf, h = p.builder.Rebuild(p.batchBuf[:0], h, kept)
	return w.append(h, p.batchBuf)
}
