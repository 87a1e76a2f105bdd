package data

import (
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
)

// Damaged lists the damaged ranges of a log that this run has found, ascending and disjoint.
func (s *Store) Damaged(id topology.LogID) []OffsetRange {
	if l := s.logs.lookup(id); l != nil {
		return l.damagedRanges()
	}
	return nil
}

func (l *log) damagedRanges() []OffsetRange {
	l.mu.Lock()
	defer l.mu.Unlock()
	return span.Merge(l.damageFromStart())
}

// damageFromStart returns the damaged offsets at or above the log start. The caller holds mu.
func (l *log) damageFromStart() (list []OffsetRange) {
	for _, d := range l.damaged {
		if from := max(d.From, l.start); d.To > from {
			list = append(list, OffsetRange{From: from, To: d.To})
		}
	}
	return list
}

// reportDamage records, counts and logs d, unless it is known. The caller holds mu.
func (l *log) reportDamage(d segment.Damage) {
	from := max(d.From, l.start)
	if d.To <= from {
		return
	}
	i := sort.Search(len(l.damaged), func(i int) bool { return l.damaged[i].From >= d.From })
	if i < len(l.damaged) && l.damaged[i].From == d.From && l.damaged[i].To >= d.To || i > 0 && l.damaged[i-1].To >= d.To {
		return
	}
	fresh := d.To - from
	for _, known := range l.damaged {
		if lo, hi := max(from, known.From), min(d.To, known.To); lo < hi {
			fresh -= hi - lo
		}
	}
	// A read from a higher offset may already have found part of it.
	l.damaged = slices.DeleteFunc(slices.Insert(slices.Clone(l.damaged), i, d), func(known segment.Damage) bool {
		return known != d && d.From <= known.From && known.To <= d.To
	})
	l.metrics.damaged.Add(float64(fresh))
	if r := l.events.recovering; r != nil && r.Damaged < maxReported {
		r.Damaged++
	}
	withLog(l.logger.Error(), l.id).
		Int64("from", int64(from)).Int64("to", int64(d.To)).Int64("segment", int64(d.Base)).Int64("position", d.Pos).
		Msg("damaged records found")
}

// dropDamage forgets damage that lies below start. The caller holds mu.
func (l *log) dropDamage(start topology.Offset) {
	for len(l.damaged) > 0 && l.damaged[0].To <= start {
		l.damaged = l.damaged[1:]
	}
}

// Gaps lists the ranges that a log lacks from its start up to its end or to, whichever is higher:
// gaps, known damage and the missing tail. The first call also detects missing and short files.
func (s *Store) Gaps(id topology.LogID, to topology.Offset) []OffsetRange {
	if l := s.logs.lookup(id); l != nil {
		return l.missing(to)
	}
	if to <= 0 {
		return nil
	}
	return []OffsetRange{{From: 0, To: to}}
}

func (l *log) missing(to topology.Offset) []OffsetRange {
	l.checkTail()
	l.mu.Lock()
	defer l.mu.Unlock()
	list := append(slices.Clone(l.gaps.List), l.damageFromStart()...)
	if to > l.end {
		list = append(list, OffsetRange{From: l.end, To: to})
	}
	return span.Merge(list)
}

// intact reports whether l has no known or suspected damage.
func (l *log) intact() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.damaged) == 0 && !l.suspect && !l.loadFailed && l.ioErrors == 0
}
