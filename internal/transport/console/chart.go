package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxSeries   = 256
	historySpan = 15 * time.Minute
)

type point struct {
	at    int64 // Unix ms
	value int64
}

// history remembers the values that pages have shown, at most one per second, so that a chart grows
// while it is watched.
type history struct {
	mu     sync.Mutex
	series map[seriesKey][]point
}

// seriesKey includes the principal, because a group's lag counts only the visible topics. The zero
// key is the cluster's throughput.
type seriesKey struct{ principal, cluster, group string }

// extend appends the points that are newer than the series, and returns a copy of it.
func (h *history) extend(key seriesKey, now time.Time, points ...point) []point {
	h.mu.Lock()
	defer h.mu.Unlock()
	s, known := h.series[key]
	if h.series == nil || !known && len(h.series) == maxSeries {
		h.series = map[seriesKey][]point{}
	}
	s = slices.DeleteFunc(s, func(p point) bool { return now.Sub(time.UnixMilli(p.at)) > historySpan })
	for _, p := range points {
		if len(s) == 0 || p.at >= s[len(s)-1].at+1000 {
			s = append(s, p)
		}
	}
	h.series[key] = s
	return slices.Clone(s)
}

// chart is a line in a 100 by 100 SVG view box.
type chart struct {
	Line     string
	Top, Mid int64
	From, To int64 // Unix ms
}

// newChart returns nil if there are too few points for a line.
func newChart(points []point) *chart {
	if len(points) < 2 {
		return nil
	}
	half := 1.0
	for _, p := range points {
		half = max(half, float64(p.value)/2)
	}
	step := math.Pow10(int(math.Log10(half)))
	mid := int64(math.Ceil(half/step) * step)
	c := &chart{Top: 2 * mid, Mid: mid, From: points[0].at, To: points[len(points)-1].at}
	var line strings.Builder
	for _, p := range points {
		fmt.Fprintf(&line, "%.2f,%.2f ", 100*float64(p.at-c.From)/float64(c.To-c.From), 100-100*float64(p.value)/float64(c.Top))
	}
	c.Line = line.String()
	return c
}
