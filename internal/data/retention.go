package data

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// retention applies age and size limits by moving log starts.
type retention struct {
	*env
	logs        *logTable
	checkpoints *checkpointer
	truncator   *truncator
}

// Retain applies the topics' age and size limits and returns the logs whose start has moved. It
// removes whole segments first, then trims oversized ones (see trim.go).
func (s *Store) Retain() []topology.LogID {
	limited := s.retention.candidates()
	var led []*log
	for _, l := range limited {
		if s.cfg.Retains == nil || s.cfg.Retains(l.id) {
			led = append(led, l)
		}
	}
	moved := append(s.retention.advanceStarts(led, expiry.retained), s.retention.advanceStarts(led, expiry.trimmedStart)...)
	if err := s.retention.reclaim(limited); err != nil {
		s.logger.Warn().Err(err).Msg("retention could not free the space of a partly expired segment")
	}
	slices.SortFunc(moved, compareLogs)
	return slices.Compact(moved)
}

// candidates returns the logs that may exceed a limit or have space to reclaim, sorted. It
// runs over all logs, so it looks only at their counters.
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
	slices.SortFunc(candidates, func(a, b *log) int { return compareLogs(a.id, b.id) })
	return candidates
}

// advanceStarts moves each log's start up to the offset that startOf returns, and returns the logs
// that moved.
func (r *retention) advanceStarts(candidates []*log, startOf func(expiry) (topology.Offset, error)) []topology.LogID {
	now := r.cfg.Now()
	var logs []*log
	var starts []topology.Offset
	for _, l := range candidates {
		p, ok := r.cfg.Policy(l.id.Topic)
		if !ok {
			continue
		}
		start, err := startOf(expiry{l, p, now})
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
	ids := make([]topology.LogID, len(logs))
	for i, l := range logs {
		ids[i] = l.id
	}
	return ids
}

// retained is the start that a policy gives a log, 0 when it stays where it is. Most logs are judged by what is in memory.
func (e expiry) retained() (topology.Offset, error) {
	e.log.mu.Lock()
	start, end, bytes, newest := e.log.start, e.log.end, e.log.bytes, e.log.newest
	expired := e.policy.RetentionAge > 0 && end > start && (e.log.oldest == noTime || ageOf(e.now, e.log.oldest) > e.policy.RetentionAge || e.policy.inFuture(e.now, e.log.oldest))
	e.log.mu.Unlock()
	if e.policy.RetentionAge > 0 && end > start && ageOf(e.now, newest) > e.policy.RetentionAge {
		return e.allExpired(start, end)
	}
	if !expired && (e.policy.RetentionBytes <= 0 || bytes <= e.policy.RetentionBytes) {
		return 0, nil
	}
	// at moves over gaps: what was never here may be kept elsewhere, so the start stays before it. It also moves over what a clock
	// that was ahead has appended: that is older than what follows, and goes with it. So do segments that are missing or have no
	// readable batch, whose age is unknown.
	keep, at := start, start
	for {
		size, highest, until, ok := e.log.cachedSegmentInfo(at) // without a look at the disk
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
		if e.policy.removes(e.now, highest, bytes) {
			keep = at
		} else if highest != noTime && !e.policy.inFuture(e.now, highest) {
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

// inFuture says whether ms is so far in the future that only a clock that was wrong can have told it.
func (p Policy) inFuture(now time.Time, ms int64) bool {
	return p.RetentionAge > 0 && ageOf(now, ms) < -p.RetentionAge
}

// cachedSegmentInfo is what memory tells of the segment that offset falls into; until is -1 for the last one, which stays. ok is false
// when the disk must be asked.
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

// allExpired is the start of a log whose newest chunk is too old: its end, unless a segment holds a younger chunk (the
// clock has gone back).
func (e expiry) allExpired(start, end topology.Offset) (topology.Offset, error) {
	for at := start; at < end; {
		v, err := e.log.view(at)
		if err != nil || v.until <= at { // it was cut meanwhile
			return 0, err
		}
		highest := noTime
		if v.handle != nil {
			_, highest, err = v.segmentTimes()
			e.log.files.Release(v.handle)
		}
		if err != nil || highest != noTime && ageOf(e.now, highest) <= e.policy.RetentionAge && !e.policy.inFuture(e.now, highest) {
			return 0, err
		}
		at = v.until
	}
	return end, nil
}

func ageOf(now time.Time, ms int64) time.Duration { return now.Sub(time.UnixMilli(ms)) }

// expiry computes which records of a log a policy removes at one time. It changes no records.
type expiry struct {
	log    *log
	policy Policy
	now    time.Time
}
