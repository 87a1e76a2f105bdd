package data

import (
	"fmt"
	"io"
	"slices"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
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
	l := s.logFor(id)
	if l == nil {
		return topology.ErrUnknownTopic
	}
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	c := compactionOf(l)
	if c.Cleaned < horizon {
		if err := s.discardBelow(l, horizon); err != nil {
			return fmt.Errorf("discard the stale copy of %s: %w", id, err)
		}
		c.Cleaned = horizon
	}
	c.Target, c.Horizon = max(c.Target, target), max(c.Horizon, horizon)
	return s.saveCompaction(l, c)
}

// discardBelow durably turns the records below horizon into a gap. It keeps the later ones, which may
// count toward a quorum. The caller holds flushMu.
func (s *Store) discardBelow(l *log, horizon topology.Offset) error {
	if err := s.freezeBelow(l, horizon); err != nil {
		return err
	}
	to, err := s.splitAtOffset(l, horizon)
	if err != nil {
		return err
	}
	err = s.editSegments(l, func() error {
		if to <= l.start {
			to = 0
			return nil
		}
		n := l.segmentFor(to-1) + 1
		if n > 0 && l.untilOf(n-1) > to {
			return fmt.Errorf("%w: the log is being filled", topology.ErrUnavailable)
		}
		s.replaceSegments(l, 0, n)
		l.end, l.strays = max(l.end, to), true
		l.gaps.add(l.start, to)
		l.dropDamage(to)
		if len(l.segs) == 0 {
			l.stretches = stretches{}
			return nil
		}
		base := l.segs[0].base
		l.stretches.trim(base)
		l.stretches.list = slices.Concat([]stretch{{l.stretches.at(base), base}}, l.stretches.list[1:])
		return nil
	})
	if err == nil {
		err = s.checkpointLocked(true)
	}
	if err != nil {
		return err
	}
	return s.removeReplaced(l, 0, to)
}

// splitAtOffset ensures that no frozen segment spans an offset, and returns the resulting boundary.
// That is lower if the offset lies within a batch, and higher if it is damaged.
func (s *Store) splitAtOffset(l *log, offset topology.Offset) (topology.Offset, error) {
	if info := s.Info(l.id); offset <= info.Start || offset >= info.End {
		return offset, nil
	}
	v, err := s.view(l, offset)
	if v.handle == nil {
		return v.until, err
	}
	defer s.files.release(v.handle)
	from, err := s.place(l, v, offset)
	if err != nil || v.base == offset {
		return offset, err
	}
	at := cursor{offset: v.until, base: v.base}
	err = s.scan(l, v, from, func(h recordbatch.Header, pos int64) bool {
		if h.Next() > offset {
			at.offset, at.pos = h.BaseOffset, pos
		}
		return h.Next() <= offset
	})
	if err == nil && at.pos > 0 {
		err = s.splitSegment(l, at)
	}
	return at.offset, err
}

// splitSegment copies a frozen segment from a batch onward into a new segment. The old file keeps its
// length: a segment ends where the next one begins. The caller holds flushMu.
func (s *Store) splitSegment(l *log, at cursor) error {
	v, err := s.view(l, at.offset)
	if v.handle == nil {
		return err
	}
	defer s.files.release(v.handle)
	if v.base != at.base || at.pos >= v.size {
		return nil // a segment begins there already, or the file has no more bytes
	}
	file := s.newTempFile(l, "split")
	defer file.remove()
	if _, err := io.CopyN(file, io.NewSectionReader(gapReader{v.handle}, at.pos, v.size), v.size-at.pos); err != nil {
		return err
	}
	if err := file.finish(); err != nil {
		return err
	}
	return s.editSegments(l, func() error {
		l.strays = true // in case of failure
		if err := s.renameToSegment(l, file.name, at.offset); err != nil {
			return err
		}
		if err := s.fs.SyncDir(s.paths.log(l.id)); err != nil {
			return err
		}
		i := l.segmentFor(at.base)
		s.replaceSegments(l, i, i+1,
			&segment{base: at.base, size: at.pos, synced: at.pos, first: noTime, max: noTime},
			&segment{base: at.offset, size: file.size, synced: file.size, first: noTime, max: noTime})
		l.damaged = slices.Clone(l.damaged)
		for i, d := range l.damaged {
			if d.base == at.base && d.pos >= at.pos {
				l.damaged[i] = damage{from: d.from, to: d.to, base: at.offset, pos: d.pos - at.pos, end: d.end - at.pos}
			}
		}
		return nil
	})
}

// splitAfterDamage makes each matching damaged range the end of its segment. Only there can it be
// replaced by a different number of bytes. The caller holds flushMu.
func (s *Store) splitAfterDamage(l *log, match func(damage) bool) error {
	l.mu.Lock()
	inner := slices.DeleteFunc(slices.Clone(l.damaged), func(d damage) bool {
		return d.base < 0 || d.to >= l.nextEdge(d.base) || !match(d)
	})
	l.mu.Unlock()
	for _, d := range slices.Backward(inner) {
		if err := s.freezeBelow(l, d.to); err != nil {
			return err
		}
		if err := s.splitSegment(l, cursor{offset: d.to, base: d.base, pos: d.end}); err != nil {
			return err
		}
	}
	if len(inner) == 0 {
		return nil
	}
	return s.checkpointLocked(true) // recovery discards a last segment that no checkpoint names
}

// edges lists the offsets at which a gap, damage, a generation or the log begins or ends.
func (l *log) edges() []topology.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	edges := []topology.Offset{l.end}
	for _, g := range l.gaps.list {
		edges = append(edges, g.From, g.To)
	}
	for _, d := range l.damaged {
		edges = append(edges, d.from, d.to)
	}
	for _, st := range l.stretches.list {
		edges = append(edges, st.from)
	}
	return edges
}

// splitEmpty divides empty batches at the given offsets, across which their source may have merged.
func splitEmpty(batches []filling, edges []topology.Offset) (out []filling) {
	slices.Sort(edges)
	var builder recordbatch.Builder
	for _, b := range batches {
		for _, edge := range edges {
			if b.Records == 0 && b.BaseOffset < edge && edge < b.Next() {
				bytes, h := builder.Rebuild(nil, b.Covering(b.BaseOffset, edge), nil)
				out = append(out, filling{h, bytes})
				b.bytes, b.Header = builder.Rebuild(nil, b.Covering(edge, b.Next()), nil)
			}
		}
		out = append(out, b)
	}
	return out
}

// admitCopy returns the batches that may be filled in from a source in the given state, and prepares
// the log for them. The caller holds flushMu.
func (s *Store) admitCopy(l *log, batches []filling, source topology.Compaction) ([]filling, error) {
	c := compactionOf(l)
	if c.Target == 0 {
		// Batches that touch neither edge of a damaged range have no known position in it.
		from, to := batches[0].BaseOffset, batches[len(batches)-1].Next()
		if err := s.splitAfterDamage(l, func(d damage) bool { return d.from < from && to < d.to }); err != nil {
			return nil, fillFailed(err)
		}
		return batches, nil
	}
	batches = splitEmpty(batches, append(l.edges(), c.Horizon))
	if source.Cleaned < c.Horizon {
		batches = slices.DeleteFunc(batches, func(b filling) bool { return b.BaseOffset < c.Horizon })
	}
	if len(batches) == 0 {
		return nil, nil
	}
	from, to := batches[0].BaseOffset, batches[len(batches)-1].Next()
	if source.Cleaned < c.Cleaned && from < c.Cleaned {
		return nil, fmt.Errorf("%w: the source is compacted up to %d, this replica up to %d", topology.ErrUnavailable, source.Cleaned, c.Cleaned)
	}
	if err := s.finishSwap(l); err != nil {
		return nil, fillFailed(err)
	}
	// The source's batches may differ in size from damaged ones.
	if err := s.splitAfterDamage(l, func(d damage) bool { return from < d.to && d.from < to }); err != nil {
		return nil, fillFailed(err)
	}
	c.Fills++
	if source.Purged < c.Purged {
		c.Purged = source.Purged // the batches may bring expired tombstones back
	}
	return batches, s.saveCompaction(l, c)
}
