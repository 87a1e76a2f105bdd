package main

import "slices"

// A headline run measures what docs/reference/performance.md publishes.
const (
	headlineDefaults = "-rounds=3 -warmup=20m"
	headlineFaults   = 1 // rounds
	headlineDrains   = 3 // rounds at least, because the first read of a backlog costs more
)

// headlineRounds returns the number of rounds of w in a published run with the given -rounds.
func headlineRounds(w workload, rounds int) int {
	switch {
	case w.fault != nil:
		return headlineFaults
	case w.name == "drain":
		return max(rounds, headlineDrains)
	}
	return rounds
}

type headlineRow struct {
	workload string
	metric   metric
	title    string
	inReadme bool // even if Skein does not lose
}

// headlineRows are the figures that a person who chooses a broker needs. They were chosen for their
// use, not their outcome. Short rounds have too few samples for tail latencies.
var headlineRows = []headlineRow{
	{"100b", throughput, "Produce 100 B, zstd: thousand records/s", true},
	{"1k-none", throughput, "Produce 1 KiB, uncompressed: thousand records/s", true},
	{"job-1", throughput, "Work off jobs, 1 per receive: thousand jobs/s", true},
	{"job-100", throughput, "Work off jobs, 100 per receive: thousand jobs/s", false},
	{"100b", cpuPerMillion, "Produce 100 B, zstd: broker CPU µs per record", true},
	{"1k-none", cpuPerMillion, "Produce 1 KiB, uncompressed: broker CPU µs per record", false},
	{"drain", cpuPerMillion, "Read a backlog: broker CPU µs per record", false},
	{"e2e", deliveryMedian, "Producer to consumer at 500 records/s: median ms", true},
	{"kill", slowestDelivery, "Slowest delivery after SIGKILL of a broker: seconds", true},
	{"e2e", peakRSS, "Peak RSS of a broker at 500 records/s: MiB", false},
}

var headlineSystems = []string{skeinDefault, skeinKafka, baseline, apacheKafka, kafkaFsync, jetStream}

// inHeadline reports whether a headline run includes w on s, provided that w applies to s.
func inHeadline(s system, w workload) bool {
	for _, h := range headlineRows {
		if h.workload == w.name {
			return slices.Contains(headlineSystems, s.name)
		}
	}
	return false
}

// headlineTable renders the headline rows in Markdown, followed by their marks and setup.
func headlineTable(all results) string {
	return renderHeadline(all, func(headlineRow, row) bool { return true }) + all.setupText()
}

// readmeTable renders the main rows of the headline table, and every row in which Skein loses.
func readmeTable(all results) string {
	return renderHeadline(all, func(h headlineRow, r row) bool {
		return h.inReadme || slices.ContainsFunc(skeinSystems, r.loses)
	})
}

func renderHeadline(all results, include func(headlineRow, row) bool) string {
	g := newGrid(all, "Measure")
	heading := ""
	for _, h := range headlineRows {
		rows := all.rows(h.metric)
		i := slices.IndexFunc(rows, func(r row) bool { return r.workload.name == h.workload })
		if i < 0 || !include(h, rows[i]) {
			continue
		}
		better := "Lower is better"
		if h.metric == throughput {
			better = "Higher is better"
		}
		if better != heading {
			heading = better
			g.heading(heading)
		}
		g.row(h.title, rows[i])
	}
	return g.finish()
}
