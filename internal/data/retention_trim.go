package data

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Retention normally removes whole segments, which roll at a quarter of the limits. Segments
// written before a limit was lowered can be far larger, so retention also trims within a segment:
//
//  1. The leader moves the log start to a batch boundary inside the first segment. The start is
//     made durable and replicated like any other (P9).
//  2. Each replica takes a durable checkpoint, so that recovery never replays or validates the
//     bytes below the start.
//  3. Each replica punches a hole from the beginning of the file to the last index entry at or
//     below the start. File name, size and batch positions stay the same.
//
// The hole is recorded nowhere: a restart repeats steps 2 and 3, and unreadable bytes below the
// start never count as damage. Copying the retained batches to a new segment would be more portable,
// but needs free space, and lowering a limit is the way out of a full disk.

// trimmedStart returns a new start inside the first segment if the log exceeds a limit by more than
// a quarter, and 0 otherwise.
func (e expiry) trimmedStart() (topology.Offset, error) {
	e.log.mu.Lock()
	info := e.log.infoLocked()
	e.log.mu.Unlock()
	if e.policy.RetentionAge > 0 {
		info = e.log.info() // may read the first batch
	}
	tooLarge := e.policy.RetentionBytes > 0 && info.Bytes-e.policy.RetentionBytes > max(e.policy.RetentionBytes/4, int64(e.log.cfg.IndexInterval))
	age := e.now.Sub(info.Oldest)
	tooOld := e.policy.RetentionAge > 0 && !info.Oldest.IsZero() && age > e.policy.RetentionAge &&
		age-e.policy.RetentionAge > max(e.policy.RetentionAge/4, time.Second)
	if !tooLarge && !tooOld {
		return 0, nil
	}
	return e.startInSegment(info.Start)
}

// CountExpired returns the number of offsets of a log that are outside the retention limits of p.
// It changes nothing.
func (s *Store) CountExpired(id topology.LogID, p Policy) (int64, error) {
	e := expiry{s.logs.lookup(id), p, s.cfg.Now()}
	if e.log == nil {
		return 0, nil
	}
	info := e.log.info()
	start, err := e.retained()
	if start = max(start, info.Start); err == nil && start < info.HighWatermark {
		var trimmed topology.Offset
		trimmed, err = e.startInSegment(start)
		start = max(start, trimmed)
	}
	return int64(max(0, min(start, info.HighWatermark)-info.Start)), err
}

// startInSegment returns the first offset that p keeps of the segment that holds oldStart, or 0.
func (e expiry) startInSegment(oldStart topology.Offset) (topology.Offset, error) {
	v, total, err := e.log.firstSegment(oldStart)
	if err != nil || v.handle == nil {
		return 0, err
	}
	defer e.log.files.Release(v.handle)
	from, err := v.seekEntry(func(entries []index.Entry) int {
		i := index.SearchOffset(entries, oldStart)
		for i+1 < len(entries) && e.policy.removes(e.now, entries[i+1].Time, total-entries[i+1].Pos) {
			i++
		}
		return i
	})
	if err != nil {
		return 0, err
	}
	var start topology.Offset
	if from.pos > 0 {
		start = from.offset
	}
	err = v.scan(from, func(h recordbatch.Header, pos int64) bool {
		if h.Next() > oldStart && !e.policy.removes(e.now, h.AppendTime(), total-pos-int64(h.Size())) {
			return false
		}
		start = h.Next()
		return true
	})
	return start, err
}

// firstSegment returns a view of the first segment that reaches above start and above the
// log's start, and the size of the log's files from that segment on. The handle is nil if there is
// no such segment; otherwise the caller releases it.
func (l *log) firstSegment(start topology.Offset) (v view, total int64, err error) {
	l.mu.Lock()
	err = l.load()
	start = max(start, l.start)
	from, total := l.end, l.bytes
	for i, seg := range l.segs {
		if l.segmentEnd(i) > start {
			from = max(start, seg.Base)
			break
		}
		total -= seg.Size
	}
	l.mu.Unlock()
	if err == nil {
		v, err = l.view(from)
	}
	return v, total, err
}

// hole is the leading part of a segment that lies below the start of its log.
type hole struct {
	log      *log
	seg      *segment.Segment
	size     int64
	start    topology.Offset // of the log when the hole was found
	rewrites uint32          // likewise
}

// reclaim frees the disk space below the starts of the logs. The next call retries what failed.
func (r *retention) reclaim(logs []*log) error {
	var holes []hole
	var errs []error
	for _, l := range logs {
		h, err := l.findHole()
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", l.id, err))
		} else if h.size > 0 {
			holes = append(holes, h)
		}
	}
	if len(holes) == 0 {
		return errors.Join(errs...)
	}
	r.checkpoints.flushMu.Lock()
	err := r.checkpoints.runLocked(true)
	if err == nil {
		err = r.checkpoints.saveRunMarker(false) // syncs notes that an earlier checkpoint wrote without a sync
	}
	r.checkpoints.flushMu.Unlock()
	if err != nil {
		return err
	}
	for _, h := range holes {
		if err := r.punch(h); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", h.log.id, err))
		}
	}
	r.reserve.Refresh()
	return errors.Join(errs...)
}

// mayReclaim reports whether l may have space to free below its start. The caller holds l.mu.
func (l *log) mayReclaim() bool {
	return l.reclaimed != l.start && l.bytes > int64(l.cfg.IndexInterval)
}

// findHole returns the hole to punch, or a zero hole if it would free less than an eighth of the
// log. Replicas roll segments independently, so a follower usually holds a little below its start.
func (l *log) findHole() (hole, error) {
	l.mu.Lock()
	start, cuts, skip := l.start, l.rewrites, !l.mayReclaim()
	l.mu.Unlock()
	if skip {
		return hole{}, nil
	}
	v, total, err := l.firstSegment(start)
	if err != nil || v.handle == nil {
		return hole{}, err
	}
	defer l.files.Release(v.handle)
	var at cursor
	if v.base < start {
		if at, err = v.seekEntry(func(entries []index.Entry) int { return index.SearchOffset(entries, start) }); err != nil {
			return hole{}, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.seg.Sent {
		at.pos -= at.pos % maxFolioBytes // see Pin
	}
	if at.pos-v.seg.Hole <= (total-v.seg.Hole)/8 {
		l.reclaimed = start
		return hole{}, nil
	}
	return hole{log: l, seg: v.seg, size: at.pos, start: start, rewrites: cuts}, nil
}

// punch deallocates a hole that a durable checkpoint covers.
func (r *retention) punch(h hole) error {
	r.checkpoints.flushMu.Lock()
	defer r.checkpoints.flushMu.Unlock()
	l := h.log
	l.mu.Lock()
	inUse := h.seg.Sent && (h.size%maxFolioBytes != 0 || r.files.FirstPinned(h.seg) < h.size)
	if inUse || l.rewrites != h.rewrites || !slices.Contains(l.segs, h.seg) {
		l.mu.Unlock()
		return nil
	}
	l.rewrites++ // a read in progress retries instead of reporting the zeros as damage
	l.mu.Unlock()
	f, err := r.files.Acquire(l.id, h.seg, segment.MustExist)
	if err != nil {
		return err
	}
	defer r.files.Release(f)
	err = f.DiscardPrefix(h.size)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		l.reclaimed = h.start
	}
	if err == nil {
		h.seg.Hole = h.size
		l.countHole()
	}
	return err
}
