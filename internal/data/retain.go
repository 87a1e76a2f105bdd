package data

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// Retain applies the topics' age and size limits and returns the logs whose start has moved. It
// removes whole segments first, then trims oversized ones (see trim.go).
func (s *Store) Retain() []topology.LogID {
	limited := s.retentionCandidates()
	var led []*log
	for _, l := range limited {
		if s.cfg.Retains == nil || s.cfg.Retains(l.id) {
			led = append(led, l)
		}
	}
	moved := append(s.advanceStarts(led, s.retained), s.advanceStarts(led, s.trimmedStart)...)
	if err := s.reclaim(limited); err != nil {
		s.logger.Warn().Err(err).Msg("retention could not free the space of a partly expired segment")
	}
	slices.SortFunc(moved, compareLogs)
	return slices.Compact(moved)
}

// retentionCandidates returns the logs that may exceed a limit or have space to reclaim, sorted. It
// runs over all logs, so it looks only at their counters.
func (s *Store) retentionCandidates() (candidates []*log) {
	s.logsMu.RLock()
	byTopic := maps.Clone(s.byTopic)
	s.logsMu.RUnlock()
	now := s.cfg.Now().UnixMilli()
	for topic, logs := range byTopic {
		p, ok := s.cfg.Policy(topic)
		if !ok {
			continue
		}
		age := p.RetentionAge.Milliseconds()
		for _, l := range logs {
			l.mu.Lock()
			// An unknown time, noTime, counts as old.
			old := p.RetentionAge > 0 && l.end > l.start && (min(l.oldest, l.newest) <= now-age || l.oldest >= now+age)
			if old || p.RetentionBytes > 0 && l.bytes > p.RetentionBytes || s.mayReclaim(l) {
				candidates = append(candidates, l)
			}
			l.mu.Unlock()
		}
	}
	slices.SortFunc(candidates, func(a, b *log) int { return compareLogs(a.id, b.id) })
	return candidates
}

// advanceStarts moves each log's start up to the offset that startOf returns, and returns the logs
// that moved.
func (s *Store) advanceStarts(candidates []*log, startOf func(*log, Policy, time.Time) (topology.Offset, error)) []topology.LogID {
	now := s.cfg.Now()
	var logs []*log
	var starts []topology.Offset
	for _, l := range candidates {
		p, ok := s.cfg.Policy(l.id.Topic)
		if !ok {
			continue
		}
		start, err := startOf(l, p, now)
		if err != nil {
			s.logger.Warn().Err(err).Stringer("topic", l.id.Topic).Int32("partition", int32(l.id.Partition)).Msg("retention failed to inspect log")
			continue
		}
		l.mu.Lock()
		start = min(start, s.readable(l)) // records above the high watermark may still be needed
		current := l.start
		l.mu.Unlock()
		if start > current && s.cfg.BeforeRetain != nil {
			start = min(start, s.cfg.BeforeRetain(l.id, start))
		}
		if start > current {
			logs, starts = append(logs, l), append(starts, start)
		}
	}
	if len(logs) == 0 {
		return nil
	}
	s.flushMu.Lock()
	for i := len(logs) - 1; i >= 0; i-- {
		if logs[i].cutting || logs[i].gone {
			logs, starts = slices.Delete(logs, i, i+1), slices.Delete(starts, i, i+1)
		}
	}
	err := s.setStarts(logs, starts)
	s.flushMu.Unlock()
	if err != nil {
		s.logger.Warn().Err(err).Msg("retention failed to remove some segments")
	}
	s.room.watch()
	ids := make([]topology.LogID, len(logs))
	for i, l := range logs {
		ids[i] = l.id
	}
	return ids
}

// retained is the start that a policy gives a log, 0 when it stays where it is. Most logs are judged by what is in memory.
func (s *Store) retained(l *log, p Policy, now time.Time) (topology.Offset, error) {
	l.mu.Lock()
	start, end, bytes, newest := l.start, l.end, l.bytes, l.newest
	expired := p.RetentionAge > 0 && end > start && (l.oldest == noTime || ageOf(now, l.oldest) > p.RetentionAge || p.ahead(now, l.oldest))
	l.mu.Unlock()
	if p.RetentionAge > 0 && end > start && ageOf(now, newest) > p.RetentionAge {
		return s.allExpired(l, start, end, p, now)
	}
	if !expired && (p.RetentionBytes <= 0 || bytes <= p.RetentionBytes) {
		return 0, nil
	}
	// at moves over gaps: what was never here may be kept elsewhere, so the start stays before it. It also moves over what a clock
	// that was ahead has appended: that is older than what follows, and goes with it. So do segments that are missing or have no
	// readable batch, whose age is unknown.
	keep, at := start, start
	for {
		size, highest, until, ok := l.judge(at) // without a look at the disk
		if !ok {
			v, err := s.view(l, at)
			var out *OutOfRange
			if errors.As(err, &out) || err == nil && v.until >= v.end {
				if v.handle != nil {
					s.files.release(v.handle)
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
			_, highest, err = s.segmentTimes(l, v)
			s.files.release(v.handle)
			if err != nil {
				return 0, err
			}
		}
		if until < 0 {
			break
		}
		bytes -= size
		at = until
		if p.removes(now, highest, bytes) {
			keep = at
		} else if highest != noTime && !p.ahead(now, highest) {
			break
		}
	}
	if keep == start {
		return 0, nil
	}
	return keep, nil
}

// removes says whether a segment goes whose youngest chunk is of highest, and that leaves rest bytes behind.
func (p Policy) removes(now time.Time, highest, rest int64) bool {
	return p.RetentionAge > 0 && highest != noTime && ageOf(now, highest) > p.RetentionAge ||
		p.RetentionBytes > 0 && rest >= p.RetentionBytes
}

// ahead says whether ms is so far in the future that only a clock that was wrong can have told it.
func (p Policy) ahead(now time.Time, ms int64) bool {
	return p.RetentionAge > 0 && ageOf(now, ms) < -p.RetentionAge
}

// judge is what memory tells of the segment that offset falls into; until is -1 for the last one, which stays. ok is false
// when the disk must be asked.
func (l *log) judge(offset topology.Offset) (size, highest int64, until topology.Offset, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded {
		return 0, 0, -1, l.segCount == 1 && l.last.ok && len(l.gaps.list) == 0
	}
	i := l.segmentFor(offset)
	switch {
	case i < 0 || l.untilOf(i) <= offset:
		return 0, 0, 0, false
	case i == len(l.segs)-1:
		return 0, 0, -1, true
	}
	return l.segs[i].size, l.segs[i].max, l.untilOf(i), l.segs[i].max != noTime
}

// allExpired is the start of a log whose newest chunk is too old: its end, unless a segment holds a younger chunk (the
// clock has gone back).
func (s *Store) allExpired(l *log, start, end topology.Offset, p Policy, now time.Time) (topology.Offset, error) {
	for at := start; at < end; {
		v, err := s.view(l, at)
		if err != nil || v.until <= at { // it was cut meanwhile
			return 0, err
		}
		highest := noTime
		if v.handle != nil {
			_, highest, err = s.segmentTimes(l, v)
			s.files.release(v.handle)
		}
		if err != nil || highest != noTime && ageOf(now, highest) <= p.RetentionAge && !p.ahead(now, highest) {
			return 0, err
		}
		at = v.until
	}
	return end, nil
}

func ageOf(now time.Time, ms int64) time.Duration { return now.Sub(time.UnixMilli(ms)) }
