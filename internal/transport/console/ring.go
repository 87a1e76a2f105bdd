package console

import (
	"math"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// paletteSize is the number of color classes in the style sheet.
const paletteSize = 12

func colorOf(o topology.Ordinal) int { return int(o) % paletteSize }

// turns returns the ends of a range as fractions of the ring. to exceeds 1 if the range wraps.
func turns(r token.Range) (from, to float64) {
	from, to = float64(r.Start)/(1<<64)+0.5, float64(r.End)/(1<<64)+0.5
	if r.End <= r.Start {
		to++
	}
	return from, to
}

// arc draws a range as one dash on a circle whose path length is 100.
type arc struct {
	Start, Length  float64
	LabelX, LabelY float64
}

func arcOf(r token.Range) arc {
	const radius, gap = 78, 0.4
	from, to := turns(r)
	length := 100 * (to - from)
	sin, cos := math.Sincos(math.Pi * (from + to))
	return arc{100 * from, max(length-gap, length/2), radius * sin, -radius * cos}
}
