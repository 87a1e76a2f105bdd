package console

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

// chartSpan is the longest period of a chart.
const chartSpan = lag.HistorySpan

// chart is a line in a 100 by 100 SVG view box.
type chart struct {
	Line     string
	Top, Mid int64
	From, To int64 // Unix ms
	isMillis bool  // the values are durations
}

// Label formats a value for the axis.
func (c *chart) Label(value int64) string {
	if c.isMillis {
		return (time.Duration(value) * time.Millisecond).String()
	}
	return formatCount(value)
}

// newChart returns nil if there are too few points for a line.
func newChart(points []lag.Point) *chart {
	if len(points) < 2 {
		return nil
	}
	half := 1.0
	for _, p := range points {
		half = max(half, float64(p.Value)/2)
	}
	step := math.Pow10(int(math.Log10(half)))
	mid := int64(math.Ceil(half/step) * step)
	c := &chart{Top: 2 * mid, Mid: mid, From: points[0].At, To: points[len(points)-1].At}
	var line strings.Builder
	for _, p := range points {
		fmt.Fprintf(&line, "%.2f,%.2f ", 100*float64(p.At-c.From)/float64(c.To-c.From), 100-100*float64(p.Value)/float64(c.Top))
	}
	c.Line = line.String()
	return c
}
