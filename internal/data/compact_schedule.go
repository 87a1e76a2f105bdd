package data

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/segment"
)

// compactionOf returns the state of a log that may be nil.
func compactionOf(l *log) checkpoint.Compaction {
	if l != nil {
		if c := l.compaction.Load(); c != nil {
			return *c
		}
	}
	return checkpoint.Compaction{}
}

// Compaction returns the compaction progress of a log. It does not block.
func (s *Store) Compaction(id topology.LogID) topology.Compaction {
	return compactionOf(s.logs.lookup(id)).Compaction
}

// CompactedLogs lists the logs of the topics whose policy is to compact.
func (s *Store) CompactedLogs() (ids []topology.LogID) {
	for topic := range s.logs.topics() {
		if p, _ := s.cfg.Policy(topic); p.Compact {
			ids = append(ids, idsOf(s.logs.ofTopic(topic))...)
		}
	}
	slices.SortFunc(ids, topology.CompareLogs)
	return ids
}

// ExpiredTombstones returns the highest horizon that this replica allows: an offset up to which it
// has been clean for at least the topic's delete retention (C3).
func (s *Store) ExpiredTombstones(id topology.LogID) topology.Offset {
	c := compactionOf(s.logs.lookup(id))
	if c.Aging > c.Horizon && c.Purged >= 0 {
		if p, _ := s.cfg.Policy(id.Topic); p.Compact && s.cfg.age(c.AgingSince) >= p.DeleteRetention {
			return c.Aging
		}
	}
	return c.Horizon
}

const (
	// A pass may rewrite the whole log, so it normally waits until the log has doubled. That bounds
	// its writes to twice the appended bytes. The exceptions are small logs, old records and topics
	// with their own dirty ratio.
	smallLogBytes    = 64 << 10
	maxCompactionLag = 24 * time.Hour
)

// CompactionDue returns the next target for a log, or its current target if no pass is due. The
// last segment counts once it is old enough to roll, so that an idle log is compacted too. On a
// full disk, any uncompacted segment makes a pass due.
func (s *Store) CompactionDue(id topology.LogID) (topology.Offset, error) {
	l := s.logs.lookup(id)
	c := compactionOf(l)
	if l == nil || !c.Done() || s.HighWatermark(id) <= c.Target {
		return c.Target, nil
	}
	p, _ := s.cfg.Policy(id.Topic)
	_, rollAge := l.segmentLimits()
	now, full := s.cfg.Now(), s.reserve.IsFull()
	l.mu.Lock()
	limit := l.readLimit()
	if !l.roll && !full && ageOf(now, l.last.FirstTime).Abs() < rollAge {
		limit = min(limit, l.last.Base)
	}
	l.mu.Unlock()
	if limit <= c.Target {
		return c.Target, nil
	}
	extents, err := l.extents(limit)
	var clean, dirty int64
	target, overdue := c.Target, false
	for _, e := range extents {
		if e.until <= c.Target {
			clean += e.size
			continue
		}
		oldest, newest, err := l.extentTimes(e)
		if err != nil {
			return c.Target, err
		}
		age := s.cfg.age(newest)
		if e.until > limit || age.Abs() < p.MinCompactionLag {
			break
		}
		target, dirty = e.until, dirty+e.size
		overdue = overdue || age-p.MinCompactionLag >= maxCompactionLag ||
			p.MaxCompactionLag > 0 && s.cfg.age(oldest) >= p.MaxCompactionLag
	}
	enough := dirty >= clean || clean <= smallLogBytes
	if p.MinDirtyRatio > 0 {
		enough = float64(dirty) >= p.MinDirtyRatio*float64(dirty+clean)
	}
	if !enough && !overdue && !full {
		return c.Target, nil
	}
	return target, err
}

// extent is a segment as it was at one moment.
type extent struct {
	seg            *segment.Segment
	from, until    topology.Offset // from is at least the log start
	size           int64
	oldest, newest int64 // append times in ms, or noTime
}

// extents lists the segments that hold retained offsets below limit.
func (l *log) extents(limit topology.Offset) (list []extent, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return nil, err
	}
	for i, seg := range l.segs {
		if e := (extent{seg, max(seg.Base, l.start), l.segmentEnd(i), seg.Size, seg.FirstTime, seg.MaxTime}); e.from < min(e.until, limit) {
			list = append(list, e)
		}
	}
	return list, nil
}

// extentTimes returns the first and the highest append time of a segment. It reads the disk at most once
// per segment.
func (l *log) extentTimes(e extent) (oldest, newest int64, _ error) {
	if e.oldest != noTime && e.newest != noTime {
		return e.oldest, e.newest, nil
	}
	v, err := l.view(e.from)
	if v.handle == nil {
		return noTime, noTime, err
	}
	defer l.files.Release(v.handle)
	return v.segmentTimes()
}
