// Package span describes a log's offsets: which generation wrote them (Table), and which are missing
// (Gaps). Changes never modify a list in place, so a copy stays valid without a lock.
package span

import (
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Span is the part of a log that one generation wrote, from First up to the next span. The
// generation's first records may lie in a gap before First.
type Span struct {
	Version topology.Version
	First   topology.Offset
}

// Table lists the spans of a log, ascending in both version and offset.
type Table struct{ List []Span }

// Add starts a span at offset from, unless the log is already at version v.
func (s *Table) Add(v topology.Version, from topology.Offset) {
	if n := len(s.List); n > 0 && s.List[n-1].Version >= v {
		return
	}
	s.List = append(s.List[:len(s.List):len(s.List)], Span{v, from})
}

// At returns the version of the record at offset.
func (s Table) At(offset topology.Offset) topology.Version {
	i := sort.Search(len(s.List), func(i int) bool { return s.List[i].First > offset })
	if i == 0 {
		return 0
	}
	return s.List[i-1].Version
}

// Last returns the highest version.
func (s Table) Last() topology.Version {
	if len(s.List) == 0 {
		return 0
	}
	return s.List[len(s.List)-1].Version
}

// Truncate drops the spans that begin at or after end.
func (s *Table) Truncate(end topology.Offset) {
	n := len(s.List)
	for n > 0 && s.List[n-1].First >= end {
		n--
	}
	s.List = s.List[:n:n]
}

// TrimBelow drops the spans that end at or before start.
func (s *Table) TrimBelow(start topology.Offset) {
	for len(s.List) > 1 && s.List[1].First <= start {
		s.List = s.List[1:]
	}
}

// Insert records that the filled batch [from, next) has version v, and reports whether that is
// consistent with the table. The log's next stored offset is held, or MaxOffset if there is none.
func (s *Table) Insert(v topology.Version, from, next, held topology.Offset) bool {
	i, below := 0, topology.Version(0)
	for i < len(s.List) && s.List[i].First <= from {
		below = s.List[i].Version
		i++
	}
	rest := s.List[i:]
	switch {
	case v < below || len(rest) > 0 && (rest[0].First < next || rest[0].Version < v):
		return false
	case v == below:
		return true
	case len(rest) > 0 && held < rest[0].First, len(rest) == 0 && held < MaxOffset:
		return false // the records at held have the lower version
	}
	if len(rest) > 0 && rest[0].Version == v {
		rest = rest[1:]
	}
	s.List = slices.Concat(s.List[:i], []Span{{v, from}}, rest)
	return true
}

// MaxOffset bounds offsets, so that arithmetic on them cannot overflow.
const MaxOffset = 1 << 62

// Range is the offsets [From, To).
type Range = topology.OffsetSpan

// Gaps lists the ranges that a log never stored (P2): ascending, disjoint and not adjacent.
type Gaps struct{ List []Range }

// At returns the gap that contains offset.
func (g Gaps) At(offset topology.Offset) (Range, bool) {
	i := sort.Search(len(g.List), func(i int) bool { return g.List[i].To > offset })
	if i < len(g.List) && g.List[i].From <= offset {
		return g.List[i], true
	}
	return Range{}, false
}

// After returns the first gap that begins after offset.
func (g Gaps) After(offset topology.Offset) (Range, bool) {
	i := sort.Search(len(g.List), func(i int) bool { return g.List[i].From > offset })
	if i < len(g.List) {
		return g.List[i], true
	}
	return Range{}, false
}

// Add adds [from, to) to the gaps.
func (g *Gaps) Add(from, to topology.Offset) {
	if to > from {
		g.List = Merge(append(slices.Clone(g.List), Range{From: from, To: to}))
	}
}

// Remove removes [from, to) from the gaps.
func (g *Gaps) Remove(from, to topology.Offset) {
	if to <= from || !slices.ContainsFunc(g.List, func(r Range) bool { return r.From < to && from < r.To }) {
		return
	}
	var list []Range
	for _, r := range g.List {
		if left := (Range{From: r.From, To: min(r.To, from)}); left.To > left.From {
			list = append(list, left)
		}
		if right := (Range{From: max(r.From, to), To: r.To}); right.To > right.From {
			list = append(list, right)
		}
	}
	g.List = list
}

// Merge sorts ranges and joins those that touch, in place.
func Merge(list []Range) []Range {
	slices.SortFunc(list, func(a, b Range) int { return int(min(1, max(-1, a.From-b.From))) })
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
