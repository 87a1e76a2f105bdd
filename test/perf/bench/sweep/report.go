package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// report prints the measured rows, by growth relative to their limit, and then all others.
func report(out io.Writer, results []result) error {
	var measured, others []result
	over := 0
	for _, r := range results {
		if r.failure != nil {
			others = append(others, r)
			continue
		}
		measured = append(measured, r)
		if r.exceedsLimit() {
			over++
		}
	}
	slices.SortStableFunc(measured, func(a, b result) int { return cmp.Compare(b.growth()/b.Scope.limit(), a.growth()/a.Scope.limit()) })
	slices.SortStableFunc(others, func(a, b result) int { return cmp.Compare(a.failure.Error(), b.failure.Error()) })

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(table, "Measured: %d rows, of which %d exceed their limit. Not measured: %d.\n\n", len(measured), over, len(others))
	fmt.Fprintln(table, "Growth\tLimit\tCPU ms\tlarge\tfirst\tLibrary ms\tBytes\tlarge\tPeak MiB\tlarge\t  Row")
	for _, r := range measured {
		small, large := r.costs[0], r.costs[1]
		library := ""
		if r.library() != "" {
			library = fmt.Sprintf("%.2f", large.library.Seconds()*1000)
		}
		fmt.Fprintf(table, "%.2f\t%g\t%.2f\t%.2f\t%.2f\t%s\t%d\t%d\t%d\t%d\t  %s\n", r.growth(), r.Scope.limit(),
			small.cpu.Seconds()*1000, large.cpu.Seconds()*1000, r.first.Seconds()*1000, library,
			small.written, large.written, small.peak>>20, large.peak>>20, r.name)
	}
	if len(others) > 0 {
		fmt.Fprintln(table, "\nNot measured:")
	}
	for _, r := range others {
		fmt.Fprintf(table, "  %s: %.300s\n", r.name, strings.Join(strings.Fields(r.failure.Error()), " "))
	}
	return table.Flush()
}
