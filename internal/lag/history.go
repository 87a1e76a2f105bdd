package lag

import (
	"cmp"
	"time"
)

// HistorySpan is how long a group's past lag is kept.
const HistorySpan = time.Hour

// Point is a value at a time in Unix ms.
type Point struct {
	At    int64 `json:"t"`
	Value int64 `json:"v"`
}

// History is a group's past lag on each of its topics, oldest first. It has a point for each
// tidyInterval, except within a run of equal values.
type History map[string][]Point

// recordHistory adds the current lag of g to its history.
func (s *State) recordHistory(g *group, now time.Time) {
	history := make(History, len(g.topics))
	for name, parts := range g.topics {
		current := Point{At: now.UnixMilli()}
		if t := s.topics[name]; t != nil {
			for i := range min(len(parts), len(t.parts)) {
				current.Value += parts[i].lag(&t.parts[i])
			}
		}
		points := g.history[name]
		for len(points) > 1 && points[1].At <= current.At-HistorySpan.Milliseconds() {
			points = points[1:]
		}
		if n := len(points); n > 1 && points[n-1].Value == current.Value && points[n-2].Value == current.Value {
			points = points[:n-1]
		}
		history[name] = append(points, current)
	}
	g.history = history
}

// Streaks extend a window into the past. Each field is the time, in Unix ms, since which its condition
// has held up to the window's oldest commit, or 0 if it did not hold before that commit.
type Streaks struct {
	SameOffset int64 `json:"o,omitempty"`
	NoDecrease int64 `json:"d,omitempty"` // of the lag
}

// extend accounts for a commit that leaves the window, given its successor.
func (s *Streaks) extend(dropped, next Slot) {
	since := func(start int64, holds bool) int64 {
		if !holds {
			return 0
		}
		return cmp.Or(start, dropped.Time)
	}
	s.SameOffset = since(s.SameOffset, next.Offset == dropped.Offset)
	s.NoDecrease = since(s.NoDecrease, dropped.Lag != Unknown && next.Lag >= dropped.Lag)
}
