package data

import (
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/topology"
)

// ErrMisplaced means that a placed chunk does not go where the caller says: below the end of the log, or apart from the chunk
// before it in its round. Nothing was written.
var ErrMisplaced = errors.New("record batch is misplaced")

// place is where the first chunk of a part goes. It notes the gap that is left there, if any. The caller holds mu.
func (l *log) place(p *part, replicated bool) (topology.Offset, error) {
	base := l.end
	if a := p.appends[0]; a.Placed {
		if a.Base < l.end || a.Base > maxOffset {
			return 0, fmt.Errorf("append to %s at %d: %w: the log ends at %d", l.id, a.Base, ErrMisplaced, l.end)
		}
		if base = a.Base; base > l.end {
			if !replicated {
				return 0, fmt.Errorf("append to %s at %d: %w: the log ends at %d, and the store is not replicated", l.id, a.Base, ErrMisplaced, l.end)
			}
			p.gap = OffsetRange{l.end, base}
		}
	}
	next := base
	for i, a := range p.appends {
		if a.Placed && a.Base != next {
			return 0, fmt.Errorf("append to %s at %d: %w: the previous batch ends at %d", l.id, a.Base, ErrMisplaced, next)
		}
		next += topology.Offset(p.heads[i].Span())
	}
	return base, nil
}

// maxOffset keeps offsets far from where they would wrap.
const maxOffset = 1 << 62

// gapEntry is the entry of a gap in the journal: it has no bytes, and stands before the chunks that left it. Source of the
// layout: docs/internals/formats.md, "Commit journal".
func gapEntry(id topology.LogID, gap OffsetRange, v topology.Version) journalEntry {
	return journalEntry{log: id, segment: gap.From, first: gap.From, next: gap.To, version: v}
}

// isGap says whether an entry is that of a gap.
func (e journalEntry) isGap() bool { return e.size == 0 }

// gaps are the ranges of a log that were never here (P2): it went on above them, at the end of a stretch that others wrote.
// Ascending, disjoint, not adjacent. A value like stretches: every change makes a new list.
type gaps struct{ list []OffsetRange }

// at is the gap that offset lies in.
func (g gaps) at(offset topology.Offset) (OffsetRange, bool) {
	i := sort.Search(len(g.list), func(i int) bool { return g.list[i].To > offset })
	if i < len(g.list) && g.list[i].From <= offset {
		return g.list[i], true
	}
	return OffsetRange{}, false
}

// after is the first gap that begins behind offset.
func (g gaps) after(offset topology.Offset) (OffsetRange, bool) {
	i := sort.Search(len(g.list), func(i int) bool { return g.list[i].From > offset })
	if i < len(g.list) {
		return g.list[i], true
	}
	return OffsetRange{}, false
}

// add makes [from, to) part of the gaps.
func (g *gaps) add(from, to topology.Offset) {
	if to > from {
		g.list = mergeRanges(append(slices.Clone(g.list), OffsetRange{from, to}))
	}
}

// remove takes [from, to) out.
func (g *gaps) remove(from, to topology.Offset) {
	if to <= from || !slices.ContainsFunc(g.list, func(r OffsetRange) bool { return r.From < to && from < r.To }) {
		return
	}
	var list []OffsetRange
	for _, r := range g.list {
		if left := (OffsetRange{r.From, min(r.To, from)}); left.To > left.From {
			list = append(list, left)
		}
		if right := (OffsetRange{max(r.From, to), r.To}); right.To > right.From {
			list = append(list, right)
		}
	}
	g.list = list
}

// mergeRanges sorts ranges and joins those that touch, in place.
func mergeRanges(list []OffsetRange) []OffsetRange {
	slices.SortFunc(list, func(a, b OffsetRange) int { return int(min(1, max(-1, a.From-b.From))) })
	out := list[:0]
	for _, r := range list {
		if n := len(out); n > 0 && out[n-1].To >= r.From {
			out[n-1].To = max(out[n-1].To, r.To)
			continue
		}
		out = append(out, r)
	}
	return out
}

// Gaps lists what a log does not hold of [its start, to) or [its start, its end), whichever ends later: gaps, the missing
// tail, and what is damaged as far as this run has come across it. Ascending and disjoint. Files that are missing or shorter
// than noted are found at the first call.
func (s *Store) Gaps(id topology.LogID, to topology.Offset) []OffsetRange {
	l := s.lookup(id)
	if l == nil {
		if to <= 0 {
			return nil
		}
		return []OffsetRange{{0, to}}
	}
	s.checkTail(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	list := slices.Clone(l.gaps.list)
	for _, d := range l.damaged {
		if from := max(d.from, l.start); d.to > from {
			list = append(list, OffsetRange{from, d.to})
		}
	}
	if to > l.end {
		list = append(list, OffsetRange{l.end, to})
	}
	return mergeRanges(list)
}

// checkTail finds out what a log has lost whose last file is shorter than noted, or that misses some. Should the disk not let
// it, the next call tries again.
func (s *Store) checkTail(l *log) {
	l.mu.Lock()
	err := s.load(l)
	short, at, end := l.short, l.start, l.end
	if n := len(l.segs); n > 0 {
		at = max(at, l.segs[n-1].base)
	}
	l.mu.Unlock()
	for err == nil && short && at < end {
		var res ReadResult
		if res, _, err = s.ReadTo(l.id, at, end, 1<<20, nil); err == nil && res.Next > at {
			at = res.Next
			continue
		}
		short = false
	}
	if err != nil {
		s.logger.Warn().Err(err).Stringer("topic", l.id.Topic).Int32("partition", int32(l.id.Partition)).Msg("failed to inspect log")
		return
	}
	l.mu.Lock()
	l.short = false
	l.mu.Unlock()
}
