package data

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
)

const maxCursors = 4

// cursorCache remembers where recent reads ended, so that sequential reads need no index.
type cursorCache struct {
	list []cursor // at most maxCursors
	turn uint8    // the next one to replace
}

type cursor struct {
	offset topology.Offset
	base   topology.Offset // of its segment
	pos    int64
}

// seek returns the cursor for offset if an earlier read ended there, or else the segment's first.
func (cc *cursorCache) seek(base, offset topology.Offset) cursor {
	for _, c := range cc.list {
		if c.offset == offset && c.base == base && c.pos > 0 {
			return c
		}
	}
	return cursor{offset: base, base: base}
}

// remember stores next for the following read, in place of used if possible.
func (cc *cursorCache) remember(used, next cursor) {
	for i := range cc.list {
		if cc.list[i] == used || cc.list[i] == next {
			cc.list[i] = next
			return
		}
	}
	if len(cc.list) < maxCursors {
		cc.list = append(cc.list, next)
		return
	}
	cc.list[cc.turn%maxCursors] = next
	cc.turn++
}

// cursorAt returns the cursor of index entry i, or of the segment's first batch if i is -1.
func (v view) cursorAt(entries []index.Entry, i int) cursor {
	if i < 0 {
		return cursor{offset: v.base, base: v.base}
	}
	return cursor{offset: entries[i].Offset, base: v.base, pos: entries[i].Pos}
}

// seekUnverified returns a cursor at or shortly before offset. hint is set if it comes from an index
// entry, which may be wrong.
func (v view) seekUnverified(offset topology.Offset) (c cursor, hint bool, err error) {
	if v.near.pos > 0 || v.size <= int64(v.log.cfg.IndexInterval) {
		return v.near, false, nil
	}
	entries, err := v.indexEntries()
	if err != nil {
		return cursor{}, false, err
	}
	i := index.SearchOffset(entries, offset)
	return v.cursorAt(entries, i), i >= 0, nil
}

// seek is seekUnverified with the index entry verified.
func (v view) seek(offset topology.Offset) (cursor, error) {
	if v.near.pos > 0 || v.size <= int64(v.log.cfg.IndexInterval) {
		return v.near, nil
	}
	return v.seekEntry(func(entries []index.Entry) int { return index.SearchOffset(entries, offset) })
}

// seekEntry returns the cursor of the entry that find picks. It rebuilds an index that is wrong.
func (v view) seekEntry(find func([]index.Entry) int) (cursor, error) {
	entries, err := v.indexEntries()
	if err != nil {
		return cursor{}, err
	}
	i := find(entries)
	ok, err := v.verifyEntry(entries, i)
	if err != nil {
		return cursor{}, err
	}
	if !ok {
		if entries, err = v.rebuildIndex(); err != nil {
			return cursor{}, err
		}
		i = find(entries)
	}
	return v.cursorAt(entries, i), nil
}

// verifyEntry reports whether entry i is plausible. If no valid batch is there, the preceding batches
// show whether the batch is damaged or the index is wrong.
func (v view) verifyEntry(entries []index.Entry, i int) (bool, error) {
	if i < 0 {
		return true, nil
	}
	probe := v.scanner(v.cursorAt(entries, i), nil, recordbatch.HeaderSize)
	if _, _, err := probe.Peek(true); !errors.Is(err, segment.ErrDamaged) {
		return true, vfs.IgnoreEOF(err)
	}
	for from := i - 1; from >= -1; from-- {
		w := v.scanner(v.cursorAt(entries, from), nil, v.log.cfg.IndexInterval)
		h, _, err := w.Peek(true)
		if errors.Is(err, segment.ErrDamaged) {
			continue
		}
		for err == nil && w.Pos < entries[i].Pos {
			w.Skip(h)
			h, _, err = w.Peek(true)
		}
		if err != nil && !errors.Is(err, segment.ErrDamaged) && !errors.Is(err, io.EOF) {
			return false, err
		}
		if w.Pos == entries[i].Pos {
			return w.Next == entries[i].Offset, nil
		}
		// Damage in between proves nothing, but a batch that spans the entry refutes it.
		return w.Pos < entries[i].Pos, nil
	}
	return true, nil
}

// indexEntries returns the index of the segment, and loads it at the first use.
func (v view) indexEntries() ([]index.Entry, error) {
	if entries, loaded := v.handle.Index.Entries(); loaded {
		return entries, nil
	}
	extend := func(entries []index.Entry, readErr error) ([]index.Entry, error) {
		if readErr != nil {
			withLog(v.log.logger.Warn().Err(readErr), v.log.id).Int64("segment", int64(v.base)).Msg("index is unreadable; rebuilding")
		}
		return v.extendIndex(entries)
	}
	entries, err := v.handle.Index.Load(v.log.dir.IndexFile(v.log.id, v.base), v.size, v.until, extend, func() int64 {
		v.log.mu.Lock()
		defer v.log.mu.Unlock()
		if v.log.rewrites != v.rewrites {
			return 0
		}
		return min(v.seg.Synced, v.size)
	})
	if err != nil {
		return nil, fmt.Errorf("index segment %d of %s: %w", v.base, v.log.id, err)
	}
	return entries, nil
}

// extendIndex scans the segment for the entries that are missing at the end.
func (v view) extendIndex(entries []index.Entry) ([]index.Entry, error) {
	interval := int64(v.log.cfg.IndexInterval)
	last := index.Last(entries)
	if v.size-last.Pos <= 2*interval {
		return entries, nil
	}
	w := v.scanner(v.cursorAt(entries, len(entries)-1), nil, max(v.log.cfg.IndexInterval, 256<<10))
	highest := last.Time
	for {
		h, _, err := w.Peek(true)
		if errors.Is(err, io.EOF) {
			return entries, nil
		}
		if errors.Is(err, segment.ErrDamaged) {
			if _, err = w.Resync(entries); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		highest = max(highest, h.AppendTime())
		entries = index.Append(entries, index.Entry{Offset: h.BaseOffset, Pos: w.Pos, Time: highest}, interval)
		w.Skip(h)
	}
}

func (v view) rebuildIndex() ([]index.Entry, error) {
	withLog(v.log.logger.Warn(), v.log.id).Int64("segment", int64(v.base)).Msg("index does not match its segment; rebuilding")
	return v.handle.Index.Rebuild(v.log.dir.IndexFile(v.log.id, v.base), v.size, func() ([]index.Entry, error) { return v.extendIndex(nil) })
}

// appendTime returns the append time in ms of the first valid batch at or after offset.
func (l *log) appendTime(offset topology.Offset) (int64, error) {
	res, _, err := l.read(offset, maxOffset, 1, nil)
	if err != nil {
		return 0, err
	}
	if len(res.Batches) == 0 {
		return noTime, fmt.Errorf("no batch in %s at offset %d", l.id, offset)
	}
	return res.Batches[0].Header.AppendTime(), nil
}

// OffsetForTime returns the lowest offset of a batch that was appended at t or later by the leader's
// clock, or the high watermark if there is none. It skips gaps.
func (s *Store) OffsetForTime(id topology.LogID, t time.Time) (topology.Offset, error) {
	return s.OffsetForTimeIn(id, OffsetRange{To: s.Info(id).HighWatermark}, t)
}

// OffsetForTimeIn is OffsetForTime for a range of offsets, whose end it returns if no batch matches.
// It ignores the high watermark, and opens only the segments of that range.
func (s *Store) OffsetForTimeIn(id topology.LogID, within OffsetRange, t time.Time) (topology.Offset, error) {
	l := s.logs.lookup(id)
	if l == nil {
		return within.To, nil
	}
	ms := t.UnixMilli()
	if t.After(time.UnixMilli(ms)) {
		ms++ // append times are whole milliseconds
	}
	for from := within.From; from < within.To; {
		v, err := l.view(from)
		if out, ok := errors.AsType[*OutOfRange](err); ok {
			if from >= out.Start {
				break
			}
			from = out.Start
			continue
		}
		if err != nil {
			return 0, err
		}
		if from >= v.end {
			break
		}
		if v.handle == nil {
			from = v.until
			continue
		}
		found, err := v.timeInSegment(from, ms)
		s.files.Release(v.handle)
		if errors.Is(err, errRewritten) {
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("find offset by time in %s: %w", id, err)
		}
		if found >= 0 {
			return min(max(found, from), within.To), nil
		}
		from = v.until
	}
	return within.To, nil
}

// timeInSegment returns the first batch that ends after from and was appended at ms or later, or -1.
func (v view) timeInSegment(from topology.Offset, ms int64) (topology.Offset, error) {
	v.log.mu.Lock()
	highest := v.seg.MaxTime
	v.log.mu.Unlock()
	if highest != noTime && highest < ms {
		return -1, nil
	}
	c, err := v.seekEntry(func(entries []index.Entry) int {
		return max(index.SearchTime(entries, ms), index.SearchOffset(entries, from))
	})
	if err != nil {
		return -1, err
	}
	found := topology.Offset(-1)
	err = v.scan(c, func(h recordbatch.Header, _ int64) bool {
		if h.AppendTime() < ms || h.Next() <= from {
			return true
		}
		found = h.BaseOffset
		return false
	})
	return found, err
}

// segmentTimes returns the first and the highest append time of the segment, and caches them.
func (v view) segmentTimes() (first, highest int64, err error) {
	v.log.mu.Lock()
	first, highest = v.seg.FirstTime, v.seg.MaxTime
	v.log.mu.Unlock()
	if first != noTime && highest != noTime {
		return first, highest, nil
	}
	first, highest = noTime, noTime
	err = v.scan(v.cursorAt(nil, -1), func(h recordbatch.Header, _ int64) bool {
		first, highest = h.AppendTime(), h.AppendTime()
		return false
	})
	if err != nil {
		return 0, 0, err
	}
	last, err := v.seekEntry(func(entries []index.Entry) int {
		if len(entries) > 0 {
			highest = max(first, entries[len(entries)-1].Time)
		}
		return len(entries) - 1
	})
	if err != nil {
		return 0, 0, err
	}
	err = v.scan(last, func(h recordbatch.Header, _ int64) bool {
		highest = max(highest, h.AppendTime())
		return true
	})
	if err != nil {
		return 0, 0, err
	}
	v.log.mu.Lock()
	if v.seg.Size == v.size && v.log.rewrites == v.rewrites { // otherwise the scan missed batches
		v.seg.FirstTime, v.seg.MaxTime = first, max(v.seg.MaxTime, highest)
	}
	v.log.mu.Unlock()
	return first, highest, nil
}

// Backlog returns the stored bytes from the batch that holds from to the log end, and that batch's
// append time. Both are zero if this log has no such batch.
func (s *Store) Backlog(id topology.LogID, from topology.Offset) (bytes int64, since time.Time, err error) {
	l := s.logs.lookup(id)
	if l == nil {
		return 0, time.Time{}, nil
	}
	l.mu.Lock()
	from = max(from, l.start)
	l.mu.Unlock()
	v, err := l.view(from)
	if err != nil || v.handle == nil {
		return 0, time.Time{}, err
	}
	defer s.files.Release(v.handle)
	c, err := v.seek(from)
	if err != nil {
		return 0, time.Time{}, err
	}
	err = v.scan(c, func(h recordbatch.Header, pos int64) bool {
		if h.Next() <= from {
			return true
		}
		bytes, since = v.size-pos, time.UnixMilli(h.AppendTime())
		return false
	})
	if err != nil || since.IsZero() {
		return 0, time.Time{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seg := range l.segs {
		if seg.Base > v.base {
			bytes += seg.Size
		}
	}
	return bytes, since, nil
}
