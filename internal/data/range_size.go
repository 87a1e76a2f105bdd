package data

import (
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// SizeOf returns the stored bytes of a range of a log. It reads only near the ends of the range.
func (s *Store) SizeOf(id topology.LogID, r OffsetRange) (int64, error) {
	l := s.logs.lookup(id)
	if l == nil {
		return 0, nil
	}
	from, err := l.bytesBelow(r.From)
	if err != nil {
		return 0, err
	}
	to, err := l.bytesBelow(r.To)
	return max(0, to-from), err
}

// bytesBelow returns the size of the batches that end at or before an offset.
func (l *log) bytesBelow(offset topology.Offset) (bytes int64, _ error) {
	l.mu.Lock()
	err := l.load()
	offset = max(offset, l.start)
	splitsSegment := false
	for i, seg := range l.segs {
		if l.segmentEnd(i) > offset {
			splitsSegment = seg.Base < offset
			break
		}
		bytes += seg.Size
	}
	l.mu.Unlock()
	if err != nil || !splitsSegment {
		return bytes, err
	}

	v, err := l.view(offset)
	if v.handle == nil {
		return bytes, err
	}
	defer l.files.Release(v.handle)
	near, err := v.seek(offset)
	if err != nil {
		return 0, err
	}
	position := near.pos
	err = v.scan(near, func(h recordbatch.Header, pos int64) bool {
		position = pos
		return h.Next() <= offset
	})
	return bytes + position, err
}
