package main

import (
	"fmt"
	"slices"
	"strings"
)

// A phase is enqueuing, working or consuming, as a load prints it.
type phase struct {
	Rate   float64 // jobs per second
	Micros float64 // of the client's CPU time per job
}

type round struct {
	phases       [2]phase
	serverMicros float64 // per job, in both phases
}

type row struct {
	load
	library, server string
	rounds          []round
}

func median[R any](rounds []R, figure func(R) float64) float64 {
	var values []float64
	for _, one := range rounds {
		values = append(values, figure(one))
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

// table renders rows in Markdown. Each rate is also given as a multiple of the last peer's.
func table(rows []row) string {
	var b strings.Builder
	b.WriteString("| Language | Concurrency | Library | Server | Enqueued/s | Client µs | Worked/s | Client µs | Server µs |\n")
	b.WriteString("|---|--:|---|---|--:|--:|--:|--:|--:|\n")
	var peer row
	for _, r := range rows {
		if r.server == redis {
			peer = r
		}
		fmt.Fprintf(&b, "| %s | %d | %s | %s |", r.language, r.concurrency, r.library, r.server)
		for i := range len(round{}.phases) {
			rate := func(one round) float64 { return one.phases[i].Rate }
			fmt.Fprintf(&b, " %.0f", median(r.rounds, rate))
			if r.server != redis {
				fmt.Fprintf(&b, " (%.2f×)", median(r.rounds, rate)/median(peer.rounds, rate))
			}
			fmt.Fprintf(&b, " | %.0f |", median(r.rounds, func(one round) float64 { return one.phases[i].Micros }))
		}
		fmt.Fprintf(&b, " %.0f |\n", median(r.rounds, func(one round) float64 { return one.serverMicros }))
	}
	return b.String()
}
