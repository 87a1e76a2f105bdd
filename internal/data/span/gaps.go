package span

import (
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/topology"
)

// Range are the offsets [From, To).
type Range struct{ From, To topology.Offset }

// Gaps are the ranges of a log that were never here (P2): it went on above them, at the end of a stretch that others wrote.
// Ascending, disjoint, not adjacent. A value like stretches: every change makes a new list.
type Gaps struct{ List []Range }

// At is the gap that offset lies in.
func (g Gaps) At(offset topology.Offset) (Range, bool) {
	i := sort.Search(len(g.List), func(i int) bool { return g.List[i].To > offset })
	if i < len(g.List) && g.List[i].From <= offset {
		return g.List[i], true
	}
	return Range{}, false
}

// After is the first gap that begins behind offset.
func (g Gaps) After(offset topology.Offset) (Range, bool) {
	i := sort.Search(len(g.List), func(i int) bool { return g.List[i].From > offset })
	if i < len(g.List) {
		return g.List[i], true
	}
	return Range{}, false
}

// Add makes [from, to) part of the gaps.
func (g *Gaps) Add(from, to topology.Offset) {
	if to > from {
		g.List = Merge(append(slices.Clone(g.List), Range{from, to}))
	}
}

// Remove takes [from, to) out.
func (g *Gaps) Remove(from, to topology.Offset) {
	if to <= from || !slices.ContainsFunc(g.List, func(r Range) bool { return r.From < to && from < r.To }) {
		return
	}
	var list []Range
	for _, r := range g.List {
		if left := (Range{r.From, min(r.To, from)}); left.To > left.From {
			list = append(list, left)
		}
		if right := (Range{max(r.From, to), r.To}); right.To > right.From {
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
