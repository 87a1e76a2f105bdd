package data

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// appendTime is the append time of the first good chunk at or after offset, ms.
func (l *log) appendTime(offset topology.Offset) (int64, error) {
	res, _, err := l.read(offset, maxOffset, 1, nil)
	if err != nil {
		return 0, err
	}
	if len(res.Chunks) == 0 {
		return noTime, fmt.Errorf("no batch in %s at offset %d", l.id, offset)
	}
	return res.Chunks[0].Header.AppendTime(), nil
}

// OffsetForTime finds the first chunk that was appended at t or later, and returns its first offset, or the end of the
// log if there is none. Append times are the leader's; should its clock have gone back, "first" is by offset.
func (s *Store) OffsetForTime(id topology.LogID, t time.Time) (topology.Offset, error) {
	l := s.logs.lookup(id)
	if l == nil {
		return 0, nil
	}
	ms := t.UnixMilli()
	if t.After(time.UnixMilli(ms)) {
		ms++ // append times are whole milliseconds
	}
	l.mu.Lock()
	from, end := l.start, l.readLimit()
	l.mu.Unlock()
	for from < end {
		v, err := l.view(from)
		var out *OutOfRange
		if errors.As(err, &out) && from < out.Start {
			from = out.Start
			continue
		}
		if err != nil {
			return 0, err
		}
		if from >= v.end {
			return min(v.end, end), nil
		}
		if v.handle == nil {
			from = v.until
			continue
		}
		found, err := v.timeInSegment(from, ms)
		s.files.Release(v.handle)
		if errors.Is(err, errRewritten) {
			l.mu.Lock()
			end = l.readLimit()
			l.mu.Unlock()
			continue // look again
		}
		if err != nil {
			return 0, fmt.Errorf("find offset by time in %s: %w", id, err)
		}
		if found >= 0 {
			return min(max(found, from), end), nil
		}
		from = v.until
	}
	return end, nil
}

// timeInSegment finds the first chunk of a segment that was appended at ms or later and ends behind from; -1 if none.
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

// segmentTimes finds the append time of the first chunk of a segment and the highest of all, where they are not known.
func (v view) segmentTimes() (first, highest int64, err error) {
	v.log.mu.Lock()
	first, highest = v.seg.FirstTime, v.seg.MaxTime
	v.log.mu.Unlock()
	if first != noTime && highest != noTime {
		return first, highest, nil
	}
	first, highest = noTime, noTime
	start := cursor{offset: v.base, base: v.base}
	err = v.scan(start, func(h recordbatch.Header, _ int64) bool {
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
	if v.seg.Size == v.size && v.log.rewrites == v.rewrites { // else there are chunks that were not looked at
		v.seg.FirstTime, v.seg.MaxTime = first, max(v.seg.MaxTime, highest)
	}
	v.log.mu.Unlock()
	return first, highest, nil
}

// Backlog tells how many bytes are stored from the chunk that holds from to the end of the log, and when that chunk was appended. It looks at the
// index and at headers. Where from is not below the end, or nothing is known of it here, both are zero.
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
