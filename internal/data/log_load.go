package data

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/topology"
)

// load lists the segments of a log at its first touch and holds them against what is noted: what lies beyond the noted
// end was never acknowledged and is cut, what is missing below it is damaged. During recovery nothing is cut yet: the
// journal may have more to say. The caller holds l.mu.
func (l *log) load() error {
	if l.loaded {
		return nil
	}
	bases, err := l.dir.List(l.id)
	if err != nil {
		return fmt.Errorf("list segments of %s: %w", l.id, err)
	}
	mayCut, discarded := l.events.recovering == nil || l.truncating, false
	var segs []*segment.Segment
	for i, base := range bases {
		if _, stray := l.gaps.At(base); stray && l.last.Exists && base <= l.last.Base {
			if mayCut {
				if err := l.discardSegment(base, "left by an interrupted repair"); err != nil {
					return err
				}
				discarded = true
			}
			continue
		}
		if !l.last.Exists || base > l.last.Base {
			if mayCut {
				if err := l.discardSegment(base, "beyond the log end"); err != nil {
					return err
				}
				discarded = true
			}
			continue
		}
		if g, ok := l.gaps.After(base); ok && g.From <= l.start || i+1 < len(bases) && bases[i+1] <= min(l.start, l.last.Base) {
			if err := l.discardSegment(base, "below the log start"); err != nil {
				return err
			}
			continue
		}
		size, err := l.fs.Stat(l.dir.SegmentPath(l.id, base))
		if err != nil {
			return fmt.Errorf("segment %d of %s: %w", base, l.id, err)
		}
		seg := segment.New(base, size)
		if base == l.last.Base {
			seg.FirstTime, seg.MaxTime = l.last.FirstTime, l.last.MaxTime
			if err := l.checkLastSegment(seg, mayCut); err != nil {
				return err
			}
		}
		segs = append(segs, seg)
	}
	if discarded {
		if err := l.fs.SyncDir(l.dir.LogPath(l.id)); err != nil {
			return err
		}
	}
	l.adoptSegments(segs)
	l.reportMissingSegments()
	return nil
}

// adoptSegments makes segs the segments of l. The caller holds mu.
func (l *log) adoptSegments(segs []*segment.Segment) {
	if l.last.Exists && (len(segs) == 0 || segs[len(segs)-1].Base != l.last.Base) {
		l.roll = true // the last segment is missing: what is left ends before the log does
	}
	l.grow(-l.bytes)
	for _, seg := range segs {
		l.grow(seg.Size)
	}
	l.segs, l.segCount, l.loaded = segs, int32(len(segs)), true
}

// checkLastSegment makes the last segment as long as noted. A longer file holds what was never acknowledged. A shorter one is
// damaged, not torn (F21): what is left of it is served, and the next append begins a new segment at the noted end.
func (l *log) checkLastSegment(seg *segment.Segment, mayCut bool) error {
	switch {
	case seg.Size > l.last.Size:
		if mayCut {
			l.countTruncated(seg.Size - l.last.Size)
			if err := l.truncateFile(seg, l.last.Size); err != nil {
				return err
			}
		}
		seg.Size, seg.Synced = l.last.Size, l.last.Size
	case seg.Size < l.last.Size:
		withLog(l.logger.Error(), l.id).Int64("segment", int64(seg.Base)).
			Int64("bytes", seg.Size).Int64("noted", l.last.Size).Msg("segment is shorter than its checkpoint")
		l.roll, l.shortTail = true, true
	}
	return nil
}

// countTruncated counts bytes that are cut from a tail.
func (l *log) countTruncated(n int64) {
	l.metrics.cut.Add(float64(n))
	if r := l.events.recovering; r != nil {
		if r.CutBytes += n; len(r.Cut) < maxReported {
			r.Cut = append(r.Cut, CutTail{Log: l.id, End: l.end, Bytes: n})
		}
	}
}

// truncateFile cuts a segment file to size, and its index to what lies below. Durable on return.
func (l *log) truncateFile(seg *segment.Segment, size int64) error {
	l.files.Drop(seg)
	if err := l.dir.IndexFile(l.id, seg.Base).Truncate(size); err != nil {
		return fmt.Errorf("truncate index %d of %s: %w", seg.Base, l.id, err)
	}
	h, err := l.files.Acquire(l.id, seg, segment.MustExist)
	if err != nil {
		return err
	}
	defer l.files.Release(h)
	if err := h.Truncate(size); err != nil {
		return fmt.Errorf("truncate segment %d of %s: %w", seg.Base, l.id, err)
	}
	if err := h.Sync(); err != nil {
		return fmt.Errorf("truncate segment %d of %s: %w", seg.Base, l.id, err)
	}
	return nil
}

// discardSegment removes the files of a segment that is not part of the log.
func (l *log) discardSegment(base topology.Offset, why string) error {
	withLog(l.logger.Info(), l.id).Int64("segment", int64(base)).
		Str("reason", why).Msg("segment removed")
	return l.dir.Remove(l.id, base)
}

// reportMissingSegments registers what is missing without being a gap: the segments before the first one, those behind a gap, or all. The
// caller holds l.mu.
func (l *log) reportMissingSegments() {
	from := l.start
	for _, g := range append(slices.Clone(l.gaps.List), OffsetRange{From: l.end, To: l.end}) {
		if from < g.From {
			i := l.segmentFor(from)
			if i < 0 || l.segmentEnd(i) <= from {
				l.reportDamage(segment.Damage{From: from, To: l.nextBoundary(from), Base: -1})
			}
		}
		from = g.To
	}
}

// checkTail finds out what a log has lost whose last file is shorter than noted, or that misses some. Should the disk not let
// it, the next call tries again.
func (l *log) checkTail() {
	l.mu.Lock()
	err := l.load()
	short, at, end := l.shortTail, l.start, l.end
	if n := len(l.segs); n > 0 {
		at = max(at, l.segs[n-1].Base)
	}
	l.mu.Unlock()
	for err == nil && short && at < end {
		var res ReadResult
		if res, _, err = l.read(at, end, 1<<20, nil); err == nil && res.Next > at {
			at = res.Next
			continue
		}
		short = false
	}
	if err != nil {
		withLog(l.logger.Warn().Err(err), l.id).Msg("failed to inspect log")
		return
	}
	l.mu.Lock()
	l.shortTail = false
	l.mu.Unlock()
}

// createSegment makes the file of a new segment, and the directory of its log where there is none.
func (l *log) createSegment(seg *segment.Segment, mode segment.OpenMode) (*segment.Handle, error) {
	seg.Fresh = true
	if len(l.segs) == 0 {
		if err := l.fs.MkdirAll(l.dir.LogPath(l.id)); err != nil {
			return nil, err
		}
		l.newDir = true
	}
	h, err := l.files.Acquire(l.id, seg, mode)
	if err != nil {
		return nil, err
	}
	h.Index.MarkLoaded()
	return h, nil
}

// removeStrayFiles removes what failed rounds and fills have left, before more is written. The caller holds commitMu.
func (l *log) removeStrayFiles() error {
	err := l.removeOtherSegments(l.segs)
	if err == nil || errors.Is(err, fs.ErrNotExist) { // the folder was never made
		l.strayFiles = false
		return nil
	}
	return err
}

// removeOtherSegments removes the segments of a log that are not among segs, the last first. Durable on return.
func (l *log) removeOtherSegments(segs []*segment.Segment) error {
	bases, err := l.dir.List(l.id)
	if err != nil {
		return err
	}
	for _, base := range slices.Backward(bases) {
		if !slices.ContainsFunc(segs, func(seg *segment.Segment) bool { return seg.Base == base }) {
			if err := l.dir.Remove(l.id, base); err != nil {
				return err
			}
		}
	}
	return l.fs.SyncDir(l.dir.LogPath(l.id))
}

// replaceFile puts a new file with the bytes b in the place of that of a segment.
func (l *log) replaceFile(seg *segment.Segment, b []byte) error {
	name := l.dir.SegmentPath(l.id, seg.Base)
	f, err := l.fs.Open(name+".new", os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(0); err != nil {
		return err
	}
	if err := f.WriteSync([][]byte{b}, 0); err != nil {
		return err
	}
	if err := l.fs.Rename(name+".new", name); err != nil {
		return err
	}
	l.files.Drop(seg) // a reader may have opened the old one again
	if err := l.dir.SyncDirs(l.id, l.newDir); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.Synced, seg.Fresh = seg.Size, false
	return nil
}
