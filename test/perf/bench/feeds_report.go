package main

import (
	"fmt"
	"slices"
	"strings"
)

const (
	cpuPerEvent       metric = "eventCPU" // µs
	machineShare      metric = "machine"  // fraction of the machine that servers and client use
	failedWrites      metric = "failed"
	failedOtherWrites metric = "otherFailed"
	reconnected       metric = "reconnected" // readers
	streamKiB         metric = "streamKiB"
	idleCPU           metric = "idleCPU" // percent of a core
	addedIdleCPU      metric = "addedCPU"
	stopSeconds       metric = "stop"
	resumeSeconds     metric = "resume"

	saturatedShare = 0.9 // of machineShare
)

// A feedRow has the rounds of one load on one system.
type feedRow struct {
	load    feedLoad
	system  string
	rounds  []figures
	failure error // of the last round that had one
}

func feedTables(rows []*feedRow) string {
	var live, idle string
	for _, r := range rows {
		if r.load.idle {
			idle += r.format(streamKiB, idleCPU, addedIdleCPU, stopSeconds, resumeSeconds)
		} else {
			live += r.format(deliveryMedian, deliveryP99, ackP99, cpuPerMillion, cpuPerEvent)
		}
	}
	var tables []string
	if live != "" {
		tables = append(tables, "| Load | System | p50, ms | p99, ms | Writes' p99, ms | CPU µs per record | Per event | Notes |\n"+
			"|---|---|--:|--:|--:|--:|--:|---|\n"+live)
	}
	if idle != "" {
		tables = append(tables, "| Load | System | KiB per stream | CPU, % of a core | Added by streams | Stopped after, s | All resumed after, s | Notes |\n"+
			"|---|---|--:|--:|--:|--:|--:|---|\n"+idle)
	}
	return strings.Join(tables, "\n")
}

// format returns a line of a table.
func (r *feedRow) format(columns ...metric) string {
	cells := append([]string{r.load.name, r.system}, medianCells(r.rounds, columns)...)
	cells = append(cells, strings.Join(r.notes(), "; "))
	return "| " + strings.Join(cells, " | ") + " |\n"
}

// medianCells formats the median of each column. A cell is empty if no round has its figure.
func medianCells(rounds []figures, columns []metric) []string {
	cells := make([]string, len(columns))
	for i, m := range columns {
		measured := slices.DeleteFunc(slices.Clone(rounds), func(f figures) bool {
			_, ok := f[m]
			return !ok
		})
		if len(measured) > 0 {
			cells[i] = formatNumber(median(measured, m))
		}
	}
	return cells
}

// notes sums failures over the rounds, because a median would hide them.
func (r *feedRow) notes() (notes []string) {
	if r.failure != nil {
		notes = append(notes, strings.Join(strings.Fields(r.failure.Error()), " "))
	}
	if len(r.rounds) == 0 {
		return notes
	}
	if r.failure == nil && median(r.rounds, machineShare) > saturatedShare {
		notes = append(notes, "saturated")
	}
	total := figures{}
	for _, f := range r.rounds {
		for m, v := range f {
			total[m] += v
		}
	}
	if n, measured := total[failedOtherWrites]; measured {
		notes = append(notes, fmt.Sprintf("%.0f writes to another topic failed", n))
	}
	if n := total[failedWrites]; n > 0 {
		notes = append(notes, fmt.Sprintf("%.0f writes to the feeds failed", n))
	}
	if n := total[reconnected]; n > 0 {
		notes = append(notes, fmt.Sprintf("%.0f readers reconnected", n))
	}
	if load := median(r.rounds, otherLoad); load > noisyLoad {
		notes = append(notes, fmt.Sprintf("other load was %.0f%%", 100*load))
	}
	return notes
}
