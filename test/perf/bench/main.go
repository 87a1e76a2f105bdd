// Command bench compares Skein with Apache Kafka and NATS JetStream on one Linux machine:
//
//	go -C test/perf/bench run .
//
// It installs the brokers, runs the workloads in a sandbox and prints a report.
// docs/internals/benchmarks.md describes the method. With the argument sqs, feeds or push, it
// measures the SQS protocol, live feeds or webhooks instead.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// repository is the root of the checkout, relative to this module.
const repository = "../../.."

// config describes a run. It is passed to the sandbox as JSON.
type config struct {
	Systems, Workloads []string
	BaselineWorkloads  []string // an older build may lack a feature
	Rounds             int
	Window             time.Duration // measured time of a round
	Warmup             time.Duration
	Backlog            int
	Smoke              bool
	Headline           bool   // run only what the headline table needs
	Cloud              bool   // run the cloud workloads instead of the others
	Secured            bool   // run only what the secured table needs
	Counts             bool   // count the work per record instead of timing it
	SQS                bool   // run the sqs command
	Feeds              bool   // run the feeds command
	Push               bool   // run the push command
	Slowdown           int    // multiplies the cloud's delays, and divides its rates
	Out, Work          string // directories for results and for temporary data

	Skein, Baseline, NATS, Java string // executables
	KafkaClasspath              string
	ElasticMQClasspath          string
	Versions                    map[string]string // by cluster name
}

func main() {
	log.SetFlags(log.Ltime)
	run := runCommand
	if inSandbox() {
		run = runSandbox
	} else if len(os.Args) > 2 && os.Args[1] == floorCommand {
		run = func() error { return runFloor(os.Args[2], os.Args[3:]) }
	} else if len(os.Args) > 1 && os.Args[1] == sqsCommand {
		run = runSQSCommand
	} else if len(os.Args) > 1 && os.Args[1] == feedsCommand {
		run = runFeedsCommand
	} else if len(os.Args) > 1 && os.Args[1] == pushCommand {
		run = runPushCommand
	} else if len(os.Args) > 2 && os.Args[1] == pushFloorCommand {
		run = func() error { return runPushFloor(os.Args[2]) }
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func runCommand() error {
	var cfg config
	subsetFlag(flag.CommandLine, &cfg.Systems, "systems", systems, func(s system) string { return s.name })
	subsetFlag(flag.CommandLine, &cfg.Workloads, "workloads", workloads, func(w workload) string { return w.name })
	subsetFlag(flag.CommandLine, &cfg.BaselineWorkloads, "baseline-workloads", workloads, func(w workload) string { return w.name })
	flag.IntVar(&cfg.Rounds, "rounds", 5, fmt.Sprintf("rounds per system and workload, at most %d for failovers and at least %d for POSTs", failoverRounds, postRounds))
	flag.DurationVar(&cfg.Window, "window", 2*time.Second, "measured time of a round")
	flag.DurationVar(&cfg.Warmup, "warmup", 10*time.Minute, "maximum time to warm up Kafka")
	flag.IntVar(&cfg.Backlog, "backlog", 400_000, "records to drain")
	flag.BoolVar(&cfg.Smoke, "smoke", false, "test this tool with one very short round and no warm-up")
	flag.BoolVar(&cfg.Headline, "headline", false, "measure the published comparison, including the libraries, with the defaults "+headlineDefaults)
	flag.BoolVar(&cfg.Secured, "secured", false, "measure the CPU time of each product with and without TLS and logins, with the defaults "+securedDefaults)
	flag.BoolVar(&cfg.Counts, "counts", false, "count Skein's requests, system calls, traffic and allocations per record, as root, with the defaults "+countsDefaults)
	flag.BoolVar(&cfg.Cloud, "cloud", false, fmt.Sprintf("run the cloud-* workloads, with %v added to each sync and %v to each round trip between brokers", cloudSync, cloudRoundTrip))
	flag.IntVar(&cfg.Slowdown, "slowdown", 1, "with -cloud, multiply the delays and divide the rates by this `factor`, for a slow or busy machine")
	flag.StringVar(&cfg.Skein, "skein", "", "Skein `binary` to measure (default: build this checkout)")
	flag.StringVar(&cfg.Baseline, "baseline", "", "another Skein `binary` to compare with; its results are not published")
	flag.StringVar(&cfg.Out, "out", "", "`directory` to add results and logs to, from which -headline resumes (default: a new one in the user cache)")
	reportOnly := flag.Bool("report", false, "only report the results that are in -out")
	update := flag.Bool("update", false, "with -headline or -secured, also replace the tables in docs/reference/performance.md and README.md")
	flag.Parse()
	if defaults := cfg.modeDefaults(); defaults != "" { // parse again, so that the command line overrides them
		if err := flag.CommandLine.Parse(append(strings.Fields(defaults), os.Args[1:]...)); err != nil {
			return err
		}
	}
	if cfg.Counts && cfg.Out != "" {
		cfg.Out = filepath.Join(cfg.Out, "counts") // or they would replace the times of the same workloads
	}
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case cfg.Rounds < 1 || cfg.Window <= 0 || cfg.Backlog < 1000:
		return errors.New("-rounds and -window must be greater than 0, and -backlog at least 1000")
	case cfg.Slowdown < 1 || cfg.Slowdown > maxSlowdown:
		return fmt.Errorf("-slowdown must be 1 to %d", maxSlowdown)
	case cfg.Slowdown > 1 && !cfg.Cloud:
		return errors.New("-slowdown requires -cloud")
	case cfg.selectedModes() > 1:
		return errors.New("-headline, -secured, -counts and -cloud are separate runs")
	case *reportOnly && cfg.Out == "":
		return errors.New("-report requires -out")
	case *update && !cfg.isPublished():
		return errors.New("-update requires -headline or -secured; other results are not published")
	case *update && cfg.Smoke:
		return errors.New("-update cannot publish the results of -smoke")
	case *reportOnly && cfg.isSubset():
		return errors.New("-report covers all results; omit -systems and -workloads")
	case *reportOnly:
		return writeReport(cfg, *update)
	case cfg.Counts && os.Geteuid() != 0:
		return errors.New("-counts requires root, to read the kernel's tracepoints")
	case cfg.Counts && len(cfg.clusterNames()) == 0:
		return fmt.Errorf("-counts runs only the workloads %v, on Skein and on a -baseline", countedWorkloads)
	case len(cfg.clusterNames()) == 0:
		return errors.New("no selected system runs a selected workload; -cloud selects the cloud-* workloads and no others, and *-secured systems need -secured")
	case cfg.Smoke:
		cfg.Rounds, cfg.Window, cfg.Warmup, cfg.Backlog = 1, 200*time.Millisecond, 0, 5000
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	cache = filepath.Join(cache, "skein-bench")
	cfg.Out = cmp.Or(cfg.Out, filepath.Join(cache, time.Now().Format("results-20060102-150405")))
	if err := errors.Join(os.MkdirAll(cache, 0o755), os.MkdirAll(cfg.Out, 0o755)); err != nil {
		return err
	}
	earlier, err := readResults(cfg.Out)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	// The system's temporary directory may be in memory, where fsync is free.
	if cfg.Work, err = os.MkdirTemp(cache, "work-"); err != nil {
		return err
	}
	defer os.RemoveAll(cfg.Work)
	if err := install(ctx, &cfg, cache); err != nil {
		return err
	}
	log.Printf("writing results and broker logs to %s", cfg.Out)
	if cfg.Headline && !cfg.isSubset() {
		err = measureLibraries(ctx, cfg)
		if err != nil {
			return err
		}
		cfg.Workloads = cfg.unfinishedWorkloads(earlier)
		log.Printf("workloads left to measure: %v", cfg.Workloads)
	}
	if len(cfg.Workloads) > 0 {
		err = enterSandbox(ctx, cfg)
	}
	return errors.Join(err, writeReport(cfg, *update && err == nil))
}

// subsetFlag defines a flag that selects items by name. The default is all of them.
func subsetFlag[T any](flags *flag.FlagSet, selected *[]string, flagName string, items []T, name func(T) string) {
	var known []string
	for _, item := range items {
		known = append(known, name(item))
	}
	*selected = known
	flags.Func(flagName, "comma-separated `subset` of "+strings.Join(known, ","), func(value string) error {
		*selected = strings.Fields(strings.ReplaceAll(strings.ToLower(value), ",", " "))
		for _, s := range *selected {
			if !slices.Contains(known, s) {
				return fmt.Errorf("unknown name %q", s)
			}
		}
		return nil
	})
}

func (cfg config) selectedModes() (n int) {
	for _, selected := range []bool{cfg.Headline, cfg.Secured, cfg.Counts, cfg.Cloud} {
		if selected {
			n++
		}
	}
	return n
}

// modeDefaults returns the flags that the selected mode implies.
func (cfg config) modeDefaults() string {
	switch {
	case cfg.Headline:
		return headlineDefaults
	case cfg.Secured:
		return securedDefaults
	case cfg.Counts:
		return countsDefaults
	}
	return ""
}

// isPublished reports whether the mode has a table in the documentation. None has tail latencies.
func (cfg config) isPublished() bool { return cfg.Headline || cfg.Secured }

// isSubset reports whether -systems or -workloads leaves anything out.
func (cfg config) isSubset() bool {
	return len(cfg.Systems) < len(systems) || len(cfg.Workloads) < len(workloads)
}

// pairings returns the selected combinations of system and workload.
func (cfg config) pairings() (selected []pairing) {
	for _, w := range workloads {
		if !slices.Contains(cfg.Workloads, w.name) {
			continue
		}
		withBaseline := cfg.Baseline != "" && slices.Contains(cfg.BaselineWorkloads, w.name)
		for _, s := range systems {
			if s.isBaseline() && !withBaseline {
				continue
			}
			if slices.Contains(cfg.Systems, s.name) && slices.Contains(w.systems, s.runsAs()) && cfg.modeIncludes(s, w) {
				selected = append(selected, pairing{s, w})
			}
		}
	}
	return selected
}

func (cfg config) modeIncludes(s system, w workload) bool {
	switch {
	case cfg.Headline:
		return inHeadline(s, w)
	case cfg.Secured:
		return inSecuredRun(s, w)
	case cfg.Counts:
		return inCountsRun(s, w)
	}
	return w.cloud == cfg.Cloud && !isSecured(s.name)
}

// clusterNames returns the clusters that the run needs.
func (cfg config) clusterNames() (names []string) {
	for _, p := range cfg.pairings() {
		if !slices.Contains(names, p.system.cluster) {
			names = append(names, p.system.cluster)
		}
	}
	return names
}
