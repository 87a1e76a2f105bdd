package data

import (
	"fmt"
	"io"
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// This file keeps differently compacted copies of a log from being combined into one in which a
// record has lost its tombstone (design.md, C4).

// FromLeader is the source state for batches of the open generation. Its leader is clean up to the
// horizon (C3), but perhaps not as far as this replica, which therefore repeats its last pass.
func FromLeader() topology.Compaction { return topology.Compaction{Cleaned: maxOffset, Purged: -1} }

// AdvanceCompaction durably raises the target and horizon of a log. A copy that is not clean up to
// the horizon may hold deleted keys, so its records below the horizon become a gap.
func (s *Store) AdvanceCompaction(id topology.LogID, target, horizon topology.Offset) error {
	if c := s.Compaction(id); target <= c.Target && horizon <= c.Horizon {
		return nil
	}
	if horizon > target || target > maxOffset {
		return fmt.Errorf("%w: compaction target %d with horizon %d", topology.ErrInvalid, target, horizon)
	}
	l := s.logs.getOrCreate(id)
	if l == nil {
		return topology.ErrUnknownTopic
	}
	s.checkpoints.flushMu.Lock()
	defer s.checkpoints.flushMu.Unlock()
	c := compactionOf(l)
	if c.Cleaned < horizon {
		if err := s.compactor.discardBelow(l, horizon); err != nil {
			return fmt.Errorf("discard the stale copy of %s: %w", id, err)
		}
		c.Cleaned = horizon
	}
	c.Target, c.Horizon = max(c.Target, target), max(c.Horizon, horizon)
	return s.compactor.saveCompaction(l, c)
}

// discardBelow durably turns the records below horizon into a gap. It keeps the later ones, which may
// count toward a quorum. The caller holds flushMu.
func (cp *compactor) discardBelow(l *log, horizon topology.Offset) error {
	if err := cp.freezeBelow(l, horizon); err != nil {
		return err
	}
	to, err := cp.splitAtOffset(l, horizon)
	if err != nil {
		return err
	}
	err = cp.writes.editSegments(l, func() error {
		if to <= l.start {
			to = 0
			return nil
		}
		n := l.segmentFor(to-1) + 1
		if n > 0 && l.segmentEnd(n-1) > to {
			return fmt.Errorf("%w: the log is being filled", topology.ErrUnavailable)
		}
		l.replaceSegments(0, n)
		l.end, l.strayFiles = max(l.end, to), true
		l.gaps.Add(l.start, to)
		l.dropDamage(to)
		if len(l.segs) == 0 {
			l.spans = span.Table{}
			return nil
		}
		base := l.segs[0].Base
		l.spans.TrimBelow(base)
		l.spans.List = slices.Concat([]span.Span{{Version: l.spans.At(base), First: base}}, l.spans.List[1:])
		return nil
	})
	if err == nil {
		err = cp.checkpoints.runLocked(true)
	}
	if err != nil {
		return err
	}
	return l.removeReplaced(0, to)
}

// splitAtOffset ensures that no frozen segment spans an offset, and returns the resulting boundary.
// That is lower if the offset lies within a batch, and higher if it is damaged.
func (cp *compactor) splitAtOffset(l *log, offset topology.Offset) (topology.Offset, error) {
	if info := l.info(); offset <= info.Start || offset >= info.End {
		return offset, nil
	}
	v, err := l.view(offset)
	if v.handle == nil {
		return v.until, err
	}
	defer cp.files.Release(v.handle)
	from, err := v.seek(offset)
	if err != nil || v.base == offset {
		return offset, err
	}
	at := cursor{offset: v.until, base: v.base}
	err = v.scan(from, func(h recordbatch.Header, pos int64) bool {
		if h.Next() > offset {
			at.offset, at.pos = h.BaseOffset, pos
		}
		return h.Next() <= offset
	})
	if err == nil && at.pos > 0 {
		err = cp.splitSegment(l, at)
	}
	return at.offset, err
}

// splitSegment copies a frozen segment from a batch onward into a new segment. The old file keeps its
// length: a segment ends where the next one begins. The caller holds flushMu.
func (cp *compactor) splitSegment(l *log, at cursor) error {
	v, err := l.view(at.offset)
	if v.handle == nil {
		return err
	}
	defer cp.files.Release(v.handle)
	if v.base != at.base || at.pos >= v.size {
		return nil // a segment begins there already, or the file has no more bytes
	}
	file := l.scratch().NewTempFile("split")
	defer file.Remove()
	if _, err := io.CopyN(file, io.NewSectionReader(vfs.ZeroBadBlocks(v.handle), at.pos, v.size), v.size-at.pos); err != nil {
		return err
	}
	if err := file.Finish(); err != nil {
		return err
	}
	return cp.writes.editSegments(l, func() error {
		l.strayFiles = true // in case of failure
		if err := cp.dir.RenameToSegment(l.id, file.Name, at.offset); err != nil {
			return err
		}
		if err := cp.fs.SyncDir(cp.dir.LogPath(l.id)); err != nil {
			return err
		}
		i := l.segmentFor(at.base)
		l.replaceSegments(i, i+1, segment.New(at.base, at.pos), segment.New(at.offset, file.Size))
		l.damaged = slices.Clone(l.damaged)
		for i, d := range l.damaged {
			if d.Base == at.base && d.Pos >= at.pos {
				l.damaged[i] = segment.Damage{From: d.From, To: d.To, Base: at.offset, Pos: d.Pos - at.pos, End: d.End - at.pos}
			}
		}
		return nil
	})
}

// splitAfterDamage makes each matching damaged range the end of its segment. Only there can it be
// replaced by a different number of bytes. The caller holds flushMu.
func (cp *compactor) splitAfterDamage(l *log, match func(segment.Damage) bool) error {
	l.mu.Lock()
	inner := slices.DeleteFunc(slices.Clone(l.damaged), func(d segment.Damage) bool {
		return d.Base < 0 || d.To >= l.nextBoundary(d.Base) || !match(d)
	})
	l.mu.Unlock()
	for _, d := range slices.Backward(inner) {
		if err := cp.freezeBelow(l, d.To); err != nil {
			return err
		}
		if err := cp.splitSegment(l, cursor{offset: d.To, base: d.Base, pos: d.End}); err != nil {
			return err
		}
	}
	if len(inner) == 0 {
		return nil
	}
	return cp.checkpoints.runLocked(true) // recovery discards a last segment that no checkpoint names
}

// boundaries lists the offsets at which a gap, damage, a generation or the log begins or ends.
func (l *log) boundaries() []topology.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	edges := []topology.Offset{l.end}
	for _, g := range l.gaps.List {
		edges = append(edges, g.From, g.To)
	}
	for _, d := range l.damaged {
		edges = append(edges, d.From, d.To)
	}
	for _, st := range l.spans.List {
		edges = append(edges, st.First)
	}
	return edges
}

// splitEmpty divides empty batches at the given offsets, across which their source may have merged.
func splitEmpty(batches []fillBatch, edges []topology.Offset) (out []fillBatch) {
	slices.Sort(edges)
	var builder recordbatch.Builder
	for _, b := range batches {
		for _, edge := range edges {
			if b.Records == 0 && b.BaseOffset < edge && edge < b.Next() {
				bytes, h := builder.Rebuild(nil, b.Covering(b.BaseOffset, edge), nil)
				out = append(out, fillBatch{h, bytes})
				b.bytes, b.Header = builder.Rebuild(nil, b.Covering(edge, b.Next()), nil)
			}
		}
		out = append(out, b)
	}
	return out
}

// admitCopy returns the batches that may be filled in from a source in the given state, and prepares
// the log for them. The caller holds flushMu.
func (cp *compactor) admitCopy(l *log, batches []fillBatch, source topology.Compaction) ([]fillBatch, error) {
	c := compactionOf(l)
	if c.Target == 0 {
		// Batches that touch neither edge of a damaged range have no known position in it.
		from, to := batches[0].BaseOffset, batches[len(batches)-1].Next()
		if err := cp.splitAfterDamage(l, func(d segment.Damage) bool { return d.From < from && to < d.To }); err != nil {
			return nil, writeFailed(err)
		}
		return batches, nil
	}
	batches = splitEmpty(batches, append(l.boundaries(), c.Horizon))
	if source.Cleaned < c.Horizon {
		batches = slices.DeleteFunc(batches, func(b fillBatch) bool { return b.BaseOffset < c.Horizon })
	}
	if len(batches) == 0 {
		return nil, nil
	}
	from, to := batches[0].BaseOffset, batches[len(batches)-1].Next()
	if source.Cleaned < c.Cleaned && from < c.Cleaned {
		return nil, fmt.Errorf("%w: the source is compacted up to %d, this replica up to %d", topology.ErrUnavailable, source.Cleaned, c.Cleaned)
	}
	if err := cp.finishSwap(l); err != nil {
		return nil, writeFailed(err)
	}
	// The source's batches may differ in size from damaged ones.
	if err := cp.splitAfterDamage(l, func(d segment.Damage) bool { return from < d.To && d.From < to }); err != nil {
		return nil, writeFailed(err)
	}
	c.Fills++
	if source.Purged < c.Purged {
		c.Purged = source.Purged // the batches may bring expired tombstones back
	}
	return batches, cp.saveCompaction(l, c)
}
