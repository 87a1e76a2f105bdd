package data

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// HasSegments reports whether the store in dir has a segment file of a log. It only reads, and the
// store need not exist or be open.
func HasSegments(dir string, id topology.LogID) (bool, error) {
	bases, err := segment.NewDir(vfs.OS{}, dir).List(id)
	return len(bases) > 0, err
}

// load lists the segments at first use, and compares them with the checkpoint. Bytes beyond its end
// were never acknowledged and are truncated, except during recovery, when the journal may still extend
// the log. Bytes missing below its end are damage. The caller holds mu.
func (l *log) load() error {
	if l.loaded {
		return nil
	}
	bases, err := l.dir.List(l.id)
	if err != nil {
		return fmt.Errorf("list segments of %s: %w", l.id, err)
	}
	mayTruncate, discarded := l.events.recovering == nil || l.truncating, false
	var segs []*segment.Segment
	for i, base := range bases {
		beyond := !l.last.Exists || base > l.last.Base
		if _, inGap := l.gaps.At(base); inGap || beyond {
			why := "left by an interrupted repair"
			if beyond {
				why = "beyond the log end"
			}
			if mayTruncate {
				if err := l.discardSegment(base, why); err != nil {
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
		size, err := l.dir.Size(l.id, base)
		if err != nil {
			return fmt.Errorf("segment %d of %s: %w", base, l.id, err)
		}
		seg := segment.New(base, size)
		if base == l.last.Base {
			seg.FirstTime, seg.MaxTime = l.last.FirstTime, l.last.MaxTime
			if err := l.checkLastSegment(seg, mayTruncate); err != nil {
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
	if l.last.Exists && (len(segs) == 0 || segs[len(segs)-1].Base != l.last.Base) {
		l.roll = true // the last segment is missing
	}
	l.grow(-l.bytes)
	for _, seg := range segs {
		l.grow(seg.Size)
	}
	l.segs, l.segCount, l.loaded = segs, int32(len(segs)), true
	l.reportMissingSegments()
	return nil
}

// checkLastSegment fits the last segment to the checkpoint. A longer file has unacknowledged bytes. A
// shorter one is damaged, not torn (F21): its rest is served, and the next append rolls.
func (l *log) checkLastSegment(seg *segment.Segment, mayTruncate bool) error {
	switch {
	case seg.Size > l.last.Size:
		if mayTruncate {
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

func (l *log) countTruncated(n int64) {
	l.metrics.truncated.Add(float64(n))
	if r := l.events.recovering; r != nil {
		r.TruncatedBytes += n
	}
}

// truncateFile durably truncates a segment file and its index to size.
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
	if err = h.Truncate(size); err == nil {
		err = h.Sync()
	}
	if err != nil {
		return fmt.Errorf("truncate segment %d of %s: %w", seg.Base, l.id, err)
	}
	return nil
}

func (l *log) discardSegment(base topology.Offset, why string) error {
	withLog(l.logger.Info(), l.id).Int64("segment", int64(base)).Str("reason", why).Msg("segment removed")
	return l.dir.Remove(l.id, base)
}

// reportMissingSegments reports offsets that are in no segment or gap as damage. The caller holds mu.
func (l *log) reportMissingSegments() {
	from := l.start
	for _, g := range append(slices.Clone(l.gaps.List), OffsetRange{From: l.end, To: l.end}) {
		if i := l.segmentFor(from); from < g.From && (i < 0 || l.segmentEnd(i) <= from) {
			l.reportDamage(segment.Damage{From: from, To: l.nextBoundary(from), Base: -1})
		}
		from = g.To
	}
}

// checkTail reads a short last segment to find the lost offsets. The next call retries a failure.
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
		res, _, err = l.read(at, end, 1<<20, nil)
		short, at = res.Next > at, res.Next
	}
	if err != nil {
		withLog(l.logger.Warn().Err(err), l.id).Msg("failed to inspect log")
		return
	}
	l.mu.Lock()
	l.shortTail = false
	l.mu.Unlock()
}

// createSegment creates a segment's file and, for the first segment, the log's directory.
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

// removeStrayFiles removes the files that failed commits and fills left. The caller holds commitMu.
func (l *log) removeStrayFiles() error {
	err := l.removeOtherSegments(l.segs)
	if err == nil || errors.Is(err, fs.ErrNotExist) { // the directory was never created
		l.strayFiles = false
		return nil
	}
	return err
}

// removeOtherSegments durably removes the segment files that are not in segs, the last one first.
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

// replaceFile durably replaces a segment's file with a new one that holds b.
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
