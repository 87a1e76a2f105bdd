package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// The chart paints its own background, so it is readable even on a page that ignores the color scheme.
const chartFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d">
<style>
text { font: 13px sans-serif; fill: #1f2328 }
.section { font-size: 16px; font-weight: bold } .title { font-weight: bold }
.page { fill: #fff } .skein { fill: #2f81f7 } .peer { fill: #8c959f }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .page { fill: #0d1117 } }
</style>
<rect class="page" width="100%%" height="100%%" rx="6"/>
%[3]s</svg>
`

// Dimensions in pixels.
const (
	margin      = 20
	lineHeight  = 19
	labelWidth  = 120
	barWidth    = 190
	panelWidth  = 400
	panelHeight = 8 * lineHeight
)

// chart draws two columns of panels, one for each charted row that has a peer to compare with.
func chart(all results) []byte {
	var c canvas
	y := margin + lineHeight
	for _, sec := range sections {
		rows := slices.DeleteFunc(all.rows(sec.metric), func(r row) bool {
			return !r.cells[apacheKafka].measured && !r.cells[jetStream].measured
		})
		if !sec.charted || len(rows) == 0 {
			continue
		}
		c.text(margin, y, "section", sec.title+" (lower is better)")
		y += lineHeight * 3 / 2
		for pair := range slices.Chunk(rows, 2) {
			for column, r := range pair {
				c.panel(margin+column*panelWidth, y, r)
			}
			y += panelHeight
		}
	}
	c.text(margin, y, "label", "Each panel has its own scale. Marks are explained below the table.")
	return fmt.Appendf(nil, chartFrame, 2*(margin+panelWidth), y+margin, c.String())
}

type canvas struct{ strings.Builder }

func (c *canvas) text(x, y int, class, text string) {
	fmt.Fprintf(c, "<text x='%d' y='%d' class='%s'>%s</text>\n", x, y, class, html.EscapeString(text))
}

func (c *canvas) panel(x, y int, r row) {
	c.text(x, y, "title", r.workload.title)
	longest := 1e-9
	for _, cell := range r.cells {
		longest = max(longest, cell.value)
	}
	for _, s := range systems {
		if !r.cells[s.name].measured {
			continue
		}
		y += lineHeight
		class, width := "peer", max(1, int(r.cells[s.name].value/longest*barWidth))
		if slices.Contains(skeinSystems, s.name) {
			class = "skein"
		}
		c.text(x, y, "label", s.title)
		fmt.Fprintf(c, "<rect x='%d' y='%d' width='%d' height='14' class='%s'/>\n", x+labelWidth, y-12, width, class)
		c.text(x+labelWidth+width+6, y, "label", r.text(s.name))
	}
}
