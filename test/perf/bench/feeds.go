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
	"time"
)

// The feeds command measures live feeds over server-sent events. A feed is the records of one key,
// header value, topic or nchan channel.
const (
	feedsCommand = "feeds"
	nchan        = "nchan"
)

// A feedLoad writes to its feeds in turn, while each reader follows one of them.
type feedLoad struct {
	name           string
	feeds, readers int
	rate           int // writes per second, to all feeds together

	byHeader, byTopic    bool // what selects a feed, if not its key
	fiveBrokers, secured bool
	crowd                bool // the brokers' limits are raised for the readers, and opening their streams must write to no log
	feedTokens           bool // each reader gets a token for its key, instead of sharing one
	unwanted             int  // records per second that no reader wants
	idle                 bool // all readers are idle on one broker, which then restarts
	onNchan              bool
}

var feedLoads = []feedLoad{
	{name: "lone", feeds: 1, readers: 1, rate: 200, onNchan: true},
	{name: "keys-3", feeds: 3, readers: 3, rate: 200, onNchan: true},
	{name: "keys-99", feeds: 99, readers: 99, rate: 200, onNchan: true},
	{name: "keys-999", feeds: 999, readers: 999, rate: 200, onNchan: true},
	{name: "headers-3", feeds: 3, readers: 3, rate: 200, byHeader: true},
	{name: "headers-999", feeds: 999, readers: 999, rate: 200, byHeader: true},
	{name: "five-3", feeds: 3, readers: 3, rate: 200, fiveBrokers: true},
	{name: "five-999", feeds: 999, readers: 999, rate: 200, fiveBrokers: true},
	{name: "secured-3", feeds: 3, readers: 3, rate: 200, secured: true},
	{name: "secured-999", feeds: 999, readers: 999, rate: 200, secured: true},
	{name: "visitors-shared", feeds: 10_000, readers: 10_000, rate: 200, secured: true, crowd: true},
	{name: "visitors", feeds: 10_000, readers: 10_000, rate: 200, secured: true, crowd: true, feedTokens: true},
	{name: "fanout", feeds: 1, readers: 999, rate: 20, onNchan: true},
	{name: "topics-999", feeds: 999, readers: 999, rate: 200, byTopic: true},
	{name: "busy-1", feeds: brokers, readers: brokers, rate: 20, unwanted: 20_000},
	{name: "busy-8", feeds: 8 * brokers, readers: 8 * brokers, rate: 20, unwanted: 20_000},
	{name: "idle", feeds: 10_000, readers: 10_000, rate: 20, idle: true},
}

func runFeedsCommand() error {
	cfg := config{Feeds: true, Warmup: time.Second}
	flags := flag.NewFlagSet(feedsCommand, flag.ExitOnError)
	subsetFlag(flags, &cfg.Systems, "systems", []string{skeinDefault, baseline, nchan}, func(s string) string { return s })
	subsetFlag(flags, &cfg.Workloads, "workloads", feedLoads, func(l feedLoad) string { return l.name })
	flags.StringVar(&cfg.Skein, "skein", "", "Skein `binary` to measure (default: build this checkout)")
	flags.StringVar(&cfg.Baseline, "baseline", "", "another Skein `binary` to compare with")
	flags.StringVar(&cfg.Out, "out", "", "`directory` to keep the servers' logs in")
	flags.IntVar(&cfg.Rounds, "rounds", 3, "rounds per system and workload")
	flags.DurationVar(&cfg.Window, "window", 4*time.Second, "measured time of a round")
	flags.BoolVar(&cfg.Smoke, "smoke", false, "test this tool with one very short round and few readers")
	flags.Parse(os.Args[2:]) // it exits on an error
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case cfg.Rounds < 1:
		return errors.New("-rounds must be greater than 0")
	case cfg.Window < 200*time.Millisecond || cfg.Window > time.Minute:
		return errors.New("-window must be 200ms to 1m")
	case len(cfg.feedRows()) == 0:
		return errors.New("no selected system runs a selected workload; the system baseline needs -baseline")
	case cfg.Smoke:
		cfg.Rounds, cfg.Window, cfg.Warmup = 1, 200*time.Millisecond, 50*time.Millisecond
	}
	return runOnLoopback(cfg, checkFeedServers)
}

func checkFeedServers(_ context.Context, cfg *config) error {
	for _, row := range cfg.feedRows() {
		switch row.system {
		case baseline:
			if _, err := exec.LookPath(cfg.Baseline); err != nil {
				return fmt.Errorf("-baseline must be absolute or relative to test/perf/bench: %w", err)
			}
		case nchan:
			if _, err := os.Stat(nchanModule); err != nil {
				return fmt.Errorf("install nginx and libnginx-mod-nchan, or omit nchan from -systems: %w", err)
			}
		}
	}
	cfg.Out = cmp.Or(cfg.Out, cfg.Work)
	return os.MkdirAll(cfg.Out, 0o755)
}

// feedRows returns the selected combinations of load and system.
func (cfg config) feedRows() (rows []*feedRow) {
	for _, load := range feedLoads {
		if cfg.Smoke {
			load.feeds = min(load.feeds, 6)
			load.readers = min(load.readers, 6)
			load.unwanted /= 10
		}
		applies := map[string]bool{skeinDefault: true, baseline: cfg.Baseline != "" && !load.feedTokens, nchan: load.onNchan}
		for _, system := range cfg.Systems {
			if applies[system] && slices.Contains(cfg.Workloads, load.name) {
				rows = append(rows, &feedRow{load: load, system: system})
			}
		}
	}
	return rows
}

// compareFeeds runs in the sandbox. A baseline may be too slow for a load, which is only reported.
// Any other failure also fails the run, after the remaining rounds.
func compareFeeds(ctx context.Context, cfg config) error {
	rows := cfg.feedRows()
	turns := slices.Clone(rows)
	var failures error
	for round := range cfg.Rounds {
		for i, row := range turns {
			f, err := measureFeeds(ctx, cfg, row, round*len(turns)+i)
			log.Printf("%s on %s: %v", row.load.name, row.system, f)
			if f != nil {
				row.rounds = append(row.rounds, f)
			}
			if err == nil {
				continue
			}
			log.Print(err)
			row.failure = err
			if row.system != baseline || !errors.Is(err, errSaturated) {
				failures = errors.Join(failures, fmt.Errorf("%s on %s: %w", row.load.name, row.system, err))
			}
		}
		slices.Reverse(turns) // the machine's speed may drift
	}
	return errors.Join(failures, saveReport(cfg, feedTables(rows)))
}
