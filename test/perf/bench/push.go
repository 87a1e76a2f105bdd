package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// The push command measures how one broker delivers queues to webhooks.
const (
	pushCommand      = "push"
	pushFloorCommand = "push-floor"

	missingPushes metric = "missing" // acknowledged records that did not arrive in time
)

// A pushLoad drains a backlog to a healthy webhook, or else times live records to it.
type pushLoad struct {
	name          string
	backlogQueues int    // that share the webhook and the backlog's size
	neighbors     string // the receiver's path for the other webhooks, if there are any
	recordBytes   int
}

var pushLoads = []pushLoad{
	{name: "backlog", backlogQueues: 1, recordBytes: 100},
	{name: "backlog-100", backlogQueues: 100, recordBytes: 100},
	{name: "alone", recordBytes: 100},
	{name: "slow", neighbors: slowPath, recordBytes: 100},
	{name: "failing", neighbors: failingPath, recordBytes: 100},
	{name: "alone-large", recordBytes: 256 << 10},
	{name: "slow-large", neighbors: slowPath, recordBytes: 256 << 10},
	{name: "failing-large", neighbors: failingPath, recordBytes: 256 << 10},
}

// A pushRow has the rounds of one load on one system.
type pushRow struct {
	load   pushLoad
	system string
	rounds []figures
}

func runPushCommand() error {
	cfg := config{Push: true, Warmup: time.Second, Backlog: poolSize}
	flags := flag.NewFlagSet(pushCommand, flag.ExitOnError)
	subsetFlag(flags, &cfg.Systems, "systems", []string{skeinDefault, baseline, floor}, func(s string) string { return s })
	subsetFlag(flags, &cfg.Workloads, "workloads", pushLoads, func(l pushLoad) string { return l.name })
	flags.StringVar(&cfg.Skein, "skein", "", "Skein `binary` to measure (default: build this checkout)")
	flags.StringVar(&cfg.Baseline, "baseline", "", "another Skein `binary` to compare with")
	flags.StringVar(&cfg.Out, "out", "", "`directory` to keep the brokers' logs in")
	flags.IntVar(&cfg.Rounds, "rounds", 3, "rounds per system and workload")
	flags.DurationVar(&cfg.Window, "window", 3*time.Second, "measured time of a round, unless its backlog ends sooner")
	flags.BoolVar(&cfg.Smoke, "smoke", false, "test this tool with one very short round")
	flags.Parse(os.Args[2:]) // it exits on an error
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case cfg.Rounds < 1:
		return errors.New("-rounds must be greater than 0")
	case cfg.Window < 200*time.Millisecond || cfg.Window > time.Minute:
		return errors.New("-window must be 200ms to 1m")
	case len(cfg.pushRows()) == 0:
		return errors.New("no selected system runs a selected workload; the system baseline needs -baseline")
	case cfg.Smoke:
		cfg.Rounds = 1
		cfg.Window = 200 * time.Millisecond
		cfg.Warmup = 50 * time.Millisecond
		cfg.Backlog = 5000
	}
	return runOnLoopback(cfg, checkPushBaseline)
}

func checkPushBaseline(_ context.Context, cfg *config) error {
	if cfg.Baseline != "" {
		if _, err := exec.LookPath(cfg.Baseline); err != nil {
			return fmt.Errorf("-baseline must be absolute or relative to test/perf/bench: %w", err)
		}
	}
	cfg.Out = cmp.Or(cfg.Out, cfg.Work)
	return os.MkdirAll(cfg.Out, 0o755)
}

// pushRows returns the selected combinations of load and system.
func (cfg config) pushRows() (rows []*pushRow) {
	for _, load := range pushLoads {
		applies := map[string]bool{skeinDefault: true, baseline: cfg.Baseline != "", floor: load.backlogQueues == 1}
		for _, system := range cfg.Systems {
			if applies[system] && slices.Contains(cfg.Workloads, load.name) {
				rows = append(rows, &pushRow{load: load, system: system})
			}
		}
	}
	return rows
}

// comparePushes runs in the sandbox. Only a baseline may leave records undelivered.
func comparePushes(ctx context.Context, cfg config) error {
	rows := cfg.pushRows()
	turns := slices.Clone(rows)
	var failures error
	for round := range cfg.Rounds {
		for i, row := range turns {
			f, err := measurePush(ctx, cfg, row, round*len(turns)+i)
			log.Printf("%s on %s: %v", row.load.name, row.system, f)
			if f[missingPushes] > 0 && row.system != baseline {
				err = fmt.Errorf("%.0f records did not arrive", f[missingPushes])
			}
			if err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s on %s: %w", row.load.name, row.system, err))
				continue
			}
			row.rounds = append(row.rounds, f)
		}
		slices.Reverse(turns) // the machine's speed may drift
	}
	return errors.Join(failures, saveReport(cfg, pushTables(rows)))
}

func pushTables(rows []*pushRow) string {
	var backlogs, live string
	for _, r := range rows {
		if r.load.backlogQueues > 0 {
			backlogs += r.format(throughput, cpuPerMillion, peakRSS)
		} else {
			live += r.format(deliveryMedian, deliveryP99, ackP99, peakRSS)
		}
	}
	var tables []string
	if backlogs != "" {
		tables = append(tables, "| Load | System | Deliveries, thousands a second | CPU µs each | Peak RSS, MiB | Notes |\n"+
			"|---|---|--:|--:|--:|---|\n"+backlogs)
	}
	if live != "" {
		tables = append(tables, "| Load | System | p50, ms | p99, ms | Writes' p99, ms | Peak RSS, MiB | Notes |\n"+
			"|---|---|--:|--:|--:|--:|---|\n"+live)
	}
	return strings.Join(tables, "\n")
}

// format returns a line of a table.
func (r *pushRow) format(columns ...metric) string {
	cells := append([]string{r.load.name, r.system}, medianCells(r.rounds, columns)...)
	var missing float64
	for _, f := range r.rounds {
		missing += f[missingPushes]
	}
	var notes []string
	if missing > 0 {
		notes = append(notes, fmt.Sprintf("the latencies omit %.0f records that did not arrive", missing))
	}
	if len(r.rounds) > 0 && median(r.rounds, otherLoad) > noisyLoad {
		notes = append(notes, fmt.Sprintf("other load was %.0f%%", 100*median(r.rounds, otherLoad)))
	}
	cells = append(cells, strings.Join(notes, "; "))
	return "| " + strings.Join(cells, " | ") + " |\n"
}
