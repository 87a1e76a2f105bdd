package data

import (
	"errors"
	"fmt"
	"slices"
	"time"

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
func (s *Store) trimmedStart(l *log, p Policy, now time.Time) (topology.Offset, error) {
	l.mu.Lock()
	info := s.info(l)
	l.mu.Unlock()
	if p.RetentionAge > 0 {
		info = s.describe(l) // may read the first batch
	}
	tooLarge := p.RetentionBytes > 0 && info.Bytes-p.RetentionBytes > max(p.RetentionBytes/4, int64(s.cfg.IndexInterval))
	age := now.Sub(info.Oldest)
	tooOld := p.RetentionAge > 0 && !info.Oldest.IsZero() && age > p.RetentionAge &&
		age-p.RetentionAge > max(p.RetentionAge/4, time.Second)
	if !tooLarge && !tooOld {
		return 0, nil
	}
	return s.startInSegment(l, info.Start, p, now)
}

// CountExpired returns the number of offsets of a log that are outside the retention limits of p.
// It changes nothing.
func (s *Store) CountExpired(id topology.LogID, p Policy) (int64, error) {
	l, now := s.lookup(id), s.cfg.Now()
	if l == nil {
		return 0, nil
	}
	info := s.describe(l)
	start, err := s.retained(l, p, now)
	if start = max(start, info.Start); err == nil && start < info.HighWatermark {
		var trimmed topology.Offset
		trimmed, err = s.startInSegment(l, start, p, now)
		start = max(start, trimmed)
	}
	return int64(max(0, min(start, info.HighWatermark)-info.Start)), err
}

// startInSegment returns the first offset that p keeps of the segment that holds oldStart, or 0.
func (s *Store) startInSegment(l *log, oldStart topology.Offset, p Policy, now time.Time) (topology.Offset, error) {
	v, total, err := s.firstSegment(l, oldStart)
	if err != nil || v.handle == nil {
		return 0, err
	}
	defer s.files.release(v.handle)
	from, err := s.indexed(l, v, func(entries []indexEntry) int {
		i := byOffset(entries, oldStart)
		for i+1 < len(entries) && p.removes(now, entries[i+1].time, total-entries[i+1].pos) {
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
	err = s.scan(l, v, from, func(h recordbatch.Header, pos int64) bool {
		if h.Next() > oldStart && !p.removes(now, h.AppendTime(), total-pos-int64(h.Size())) {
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
func (s *Store) firstSegment(l *log, start topology.Offset) (v view, total int64, err error) {
	l.mu.Lock()
	err = s.load(l)
	start = max(start, l.start)
	from, total := l.end, l.bytes
	for i, seg := range l.segs {
		if l.untilOf(i) > start {
			from = max(start, seg.base)
			break
		}
		total -= seg.size
	}
	l.mu.Unlock()
	if err == nil {
		v, err = s.view(l, from)
	}
	return v, total, err
}

// hole is the leading part of a segment that lies below the start of its log.
type hole struct {
	log   *log
	seg   *segment
	size  int64
	start topology.Offset // of the log when the hole was found
	cuts  uint32          // likewise
}

// reclaim frees the disk space below the starts of the logs. The next call retries what failed.
func (s *Store) reclaim(logs []*log) error {
	var holes []hole
	var errs []error
	for _, l := range logs {
		h, err := s.findHole(l)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", l.id, err))
		} else if h.size > 0 {
			holes = append(holes, h)
		}
	}
	if len(holes) == 0 {
		return errors.Join(errs...)
	}
	s.flushMu.Lock()
	err := s.checkpointLocked(true)
	if err == nil {
		err = s.markRun(false) // syncs notes that an earlier checkpoint wrote without a sync
	}
	s.flushMu.Unlock()
	if err != nil {
		return err
	}
	for _, h := range holes {
		if err := s.punch(h); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", h.log.id, err))
		}
	}
	s.room.watch()
	return errors.Join(errs...)
}

// mayReclaim reports whether l may have space to free below its start. The caller holds l.mu.
func (s *Store) mayReclaim(l *log) bool {
	return l.reclaimed != l.start && l.bytes > int64(s.cfg.IndexInterval)
}

// findHole returns the hole to punch, or a zero hole if it would free less than an eighth of the
// log. Replicas roll segments independently, so a follower usually holds a little below its start.
func (s *Store) findHole(l *log) (hole, error) {
	l.mu.Lock()
	start, cuts, skip := l.start, l.cuts, !s.mayReclaim(l)
	l.mu.Unlock()
	if skip {
		return hole{}, nil
	}
	v, total, err := s.firstSegment(l, start)
	if err != nil || v.handle == nil {
		return hole{}, err
	}
	defer s.files.release(v.handle)
	var at cursor
	if v.base < start {
		if at, err = s.indexed(l, v, func(entries []indexEntry) int { return byOffset(entries, start) }); err != nil {
			return hole{}, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.seg.sent {
		at.pos -= at.pos % maxFolioBytes // see Pin
	}
	if at.pos-v.seg.hole <= (total-v.seg.hole)/8 {
		l.reclaimed = start
		return hole{}, nil
	}
	return hole{log: l, seg: v.seg, size: at.pos, start: start, cuts: cuts}, nil
}

// punch deallocates a hole that a durable checkpoint covers.
func (s *Store) punch(h hole) error {
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	l := h.log
	l.mu.Lock()
	inUse := h.seg.sent && (h.size%maxFolioBytes != 0 || s.files.firstPinned(h.seg) < h.size)
	if inUse || l.cuts != h.cuts || !slices.Contains(l.segs, h.seg) {
		l.mu.Unlock()
		return nil
	}
	l.cuts++ // a read in progress retries instead of reporting the zeros as damage
	l.mu.Unlock()
	f, err := s.acquire(l, h.seg, mustExist)
	if err != nil {
		return err
	}
	defer s.files.release(f)
	err = f.DiscardPrefix(h.size)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		l.reclaimed = h.start
	}
	if err == nil {
		h.seg.hole = h.size
		l.countHole()
	}
	return err
}

// countHole keeps l.hole and the store's total consistent with the first segment. The caller holds mu.
func (l *log) countHole() {
	var size int64
	if len(l.segs) > 0 {
		first := l.segs[0]
		first.hole = min(first.hole, first.size)
		size = first.hole
	}
	if size != l.hole {
		l.total.Add(l.hole - size)
		l.hole = size
	}
}
