package command

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// A Table is text in aligned columns, two spaces apart.
type Table struct {
	right []bool     // by column: aligned to the right
	rows  [][]string // including the headings
}

// NewTable returns a table with these headings. A heading that begins with ">" aligns its column to
// the right.
func NewTable(headings ...string) *Table {
	t := &Table{right: make([]bool, len(headings)), rows: [][]string{slices.Clone(headings)}}
	for i, heading := range headings {
		t.rows[0][i], t.right[i] = strings.CutPrefix(heading, ">")
	}
	return t
}

// Fields returns a table of names and values, without headings.
func Fields(pairs ...[2]string) *Table {
	t := &Table{right: make([]bool, 2)}
	for _, p := range pairs {
		t.Row(p[0], p[1])
	}
	return t
}

// Row adds a row with at most one cell per column.
func (t *Table) Row(cells ...string) { t.rows = append(t.rows, cells) }

// String returns the table's lines, each with a newline.
func (t *Table) String() string {
	widths := make([]int, len(t.right))
	for _, row := range t.rows {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	var out strings.Builder
	for _, row := range t.rows {
		line := ""
		for i, cell := range row {
			if pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell)); t.right[i] {
				line += pad + cell + "  "
			} else {
				line += cell + pad + "  "
			}
		}
		out.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return out.String()
}

// Write writes the table to w.
func (t *Table) Write(w io.Writer) error {
	_, err := io.WriteString(w, t.String())
	return err
}

// WriteFields writes the table that [Fields] returns.
func WriteFields(w io.Writer, pairs ...[2]string) error { return Fields(pairs...).Write(w) }

// Decimal formats an integer of any type.
func Decimal(n any) string { return fmt.Sprintf("%d", n) }
