package data

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
)

// retention applies age and size limits by moving log starts.
type retention struct {
	*env
	logs        *logTable
	checkpoints *checkpointer
	truncator   *truncator
}

// Retain applies the topics' age and size limits and returns the logs whose start has moved. It
// removes entire segments first, then trims oversized ones (see trimmedStart).
func (s *Store) Retain() []topology.LogID {
	limited := s.retention.candidates()
	led := slices.DeleteFunc(slices.Clone(limited), func(l *log) bool { return s.cfg.Retains != nil && !s.cfg.Retains(l.id) })
	moved := append(s.retention.advanceStarts(led, expiry.retained), s.retention.advanceStarts(led, expiry.trimmedStart)...)
	if err := s.retention.reclaim(limited); err != nil {
		s.logger.Warn().Err(err).Msg("retention could not free the space of a partly expired segment")
	}
	slices.SortFunc(moved, compareLogs)
	return slices.Compact(moved)
}

// candidates returns the logs whose counters show that they may exceed a limit or have space to free.
func (r *retention) candidates() (candidates []*log) {
	byTopic, now := r.logs.topics(), r.cfg.Now().UnixMilli()
	for topic, logs := range byTopic {
		p, ok := r.cfg.Policy(topic)
		if !ok {
			continue
		}
		age := p.RetentionAge.Milliseconds()
		for _, l := range logs {
			l.mu.Lock()
			// An unknown time, noTime, counts as old.
			old := p.RetentionAge > 0 && l.end > l.start && (min(l.oldest, l.newest) <= now-age || l.oldest >= now+age)
			if old || p.RetentionBytes > 0 && l.bytes > p.RetentionBytes || l.mayReclaim() {
				candidates = append(candidates, l)
			}
			l.mu.Unlock()
		}
	}
	slices.SortFunc(candidates, (*log).compare)
	return candidates
}

// advanceStarts raises each log's start to the result of startOf, and returns the logs that moved.
func (r *retention) advanceStarts(candidates []*log, startOf func(expiry) (topology.Offset, error)) []topology.LogID {
	var logs []*log
	var starts []topology.Offset
	for _, l := range candidates {
		p, ok := r.cfg.Policy(l.id.Topic)
		if !ok {
			continue
		}
		start, err := startOf(expiry{l, p})
		if err != nil {
			withLog(r.logger.Warn().Err(err), l.id).Msg("retention failed to inspect log")
			continue
		}
		l.mu.Lock()
		start = min(start, l.readLimit()) // records above the high watermark may still be needed
		current := l.start
		l.mu.Unlock()
		if start > current && r.cfg.BeforeRetain != nil {
			start = min(start, r.cfg.BeforeRetain(l.id, start))
		}
		if start > current {
			logs, starts = append(logs, l), append(starts, start)
		}
	}
	if len(logs) == 0 {
		return nil
	}
	r.checkpoints.flushMu.Lock()
	for i := len(logs) - 1; i >= 0; i-- {
		if logs[i].truncating || logs[i].dropped {
			logs, starts = slices.Delete(logs, i, i+1), slices.Delete(starts, i, i+1)
		}
	}
	err := r.truncator.setStarts(logs, starts)
	r.checkpoints.flushMu.Unlock()
	if err != nil {
		r.logger.Warn().Err(err).Msg("retention failed to remove some segments")
	}
	r.reserve.Refresh()
	return idsOf(logs)
}

// expiry computes which records of a log a policy removes. It changes no records.
type expiry struct {
	log    *log
	policy Policy
}

// removes reports whether data expires whose highest append time is highest, with rest bytes after it.
func (e expiry) removes(highest, rest int64) bool {
	return e.policy.RetentionAge > 0 && highest != noTime && e.log.cfg.age(highest) > e.policy.RetentionAge ||
		e.policy.RetentionBytes > 0 && rest >= e.policy.RetentionBytes
}

// inFuture reports whether ms is so far ahead that the clock must have been wrong.
func (e expiry) inFuture(ms int64) bool {
	return e.policy.RetentionAge > 0 && e.log.cfg.age(ms) < -e.policy.RetentionAge
}

// retained returns the start after removing entire segments, or 0 if it is unchanged.
func (e expiry) retained() (topology.Offset, error) {
	e.log.mu.Lock()
	start, end, bytes, newest := e.log.start, e.log.end, e.log.bytes, e.log.newest
	expired := e.policy.RetentionAge > 0 && end > start && (e.log.oldest == noTime || e.log.cfg.age(e.log.oldest) > e.policy.RetentionAge || e.inFuture(e.log.oldest))
	e.log.mu.Unlock()
	if e.policy.RetentionAge > 0 && end > start && e.log.cfg.age(newest) > e.policy.RetentionAge {
		return e.allExpired(start, end)
	}
	if !expired && (e.policy.RetentionBytes <= 0 || bytes <= e.policy.RetentionBytes) {
		return 0, nil
	}
	// at skips gaps, which other replicas may hold, and segments whose age is unknown or in the future.
	// The start passes those only when a later segment is removed.
	keep, at := start, start
	for {
		size, highest, until, ok := e.log.cachedSegmentInfo(at)
		if !ok {
			v, err := e.log.view(at)
			var out *OutOfRange
			if errors.As(err, &out) || err == nil && v.until >= v.end {
				if v.handle != nil {
					e.log.files.Release(v.handle)
				}
				break // the last segment stays
			}
			if err != nil {
				return 0, err
			}
			if v.handle == nil {
				at = v.until
				continue
			}
			size, until = v.size, v.until
			_, highest, err = v.segmentTimes()
			e.log.files.Release(v.handle)
			if err != nil {
				return 0, err
			}
		}
		if until < 0 {
			break
		}
		bytes -= size
		at = until
		if e.removes(highest, bytes) {
			keep = at
		} else if highest != noTime && !e.inFuture(highest) {
			break
		}
	}
	if keep == start {
		return 0, nil
	}
	return keep, nil
}

// cachedSegmentInfo describes the segment that holds offset, if that needs no I/O. until is -1 for the
// last segment.
func (l *log) cachedSegmentInfo(offset topology.Offset) (size, highest int64, until topology.Offset, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded {
		return 0, 0, -1, l.segCount == 1 && l.last.Exists && len(l.gaps.List) == 0
	}
	i := l.segmentFor(offset)
	switch {
	case i < 0 || l.segmentEnd(i) <= offset:
		return 0, 0, 0, false
	case i == len(l.segs)-1:
		return 0, 0, -1, true
	}
	return l.segs[i].Size, l.segs[i].MaxTime, l.segmentEnd(i), l.segs[i].MaxTime != noTime
}

// allExpired returns end, or 0 if a segment has a batch that has not expired (the clock went back).
func (e expiry) allExpired(start, end topology.Offset) (topology.Offset, error) {
	for at := start; at < end; {
		v, err := e.log.view(at)
		if err != nil || v.until <= at { // truncated meanwhile
			return 0, err
		}
		highest := noTime
		if v.handle != nil {
			_, highest, err = v.segmentTimes()
			e.log.files.Release(v.handle)
		}
		if err != nil || highest != noTime && e.log.cfg.age(highest) <= e.policy.RetentionAge && !e.inFuture(highest) {
			return 0, err
		}
		at = v.until
	}
	return end, nil
}

func ageOf(now time.Time, ms int64) time.Duration { return now.Sub(time.UnixMilli(ms)) }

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
	age := e.log.cfg.Age(info.Oldest)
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
	e := expiry{s.logs.lookup(id), p}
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

// startInSegment returns the first offset that the policy keeps in the segment of oldStart, or 0.
func (e expiry) startInSegment(oldStart topology.Offset) (topology.Offset, error) {
	v, total, err := e.log.firstSegment(oldStart)
	if err != nil || v.handle == nil {
		return 0, err
	}
	defer e.log.files.Release(v.handle)
	from, err := v.seekEntry(func(entries []index.Entry) int {
		i := index.SearchOffset(entries, oldStart)
		for i+1 < len(entries) && e.removes(entries[i+1].Time, total-entries[i+1].Pos) {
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
		if h.Next() > oldStart && !e.removes(h.AppendTime(), total-pos-int64(h.Size())) {
			return false
		}
		start = h.Next()
		return true
	})
	return start, err
}

// firstSegment returns a view of the first retained segment that reaches above start, if any, and the
// size of the log from that segment on. The caller releases the handle.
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
		err = r.checkpoints.saveRunMarker(false) // also syncs the states that an earlier checkpoint stored without a sync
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
	start, rewrites, skip := l.start, l.rewrites, !l.mayReclaim()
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
	worthwhile := (total - v.seg.Hole) / 8
	if l.reserve.LastUsage().Full { // workers may need the space to finish the later records
		worthwhile = 0
	}
	if at.pos-v.seg.Hole <= worthwhile {
		l.reclaimed = start
		return hole{}, nil
	}
	return hole{log: l, seg: v.seg, size: at.pos, start: start, rewrites: rewrites}, nil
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
