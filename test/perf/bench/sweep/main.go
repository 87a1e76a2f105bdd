// Command sweep measures what every route, command, console page and library call costs a broker,
// in a small cluster and in one with ten times the objects:
//
//	go -C test/perf/bench run ./sweep
//
// It needs Linux, npm and pip. README.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// repository is the root of the checkout, relative to this module.
const repository = "../../.."

// factor is how many times the small cluster's objects the large one has.
const factor = 10

func main() {
	log.SetFlags(log.Ltime)
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	binary := flag.String("skein", "", "broker `binary` to measure (default: build this checkout)")
	only := flag.String("only", "", "measure only the rows whose names match this `regexp`")
	size := flag.Int("size", 25, "`number` of objects of each kind in the small cluster")
	budget := flag.Duration("row-time", 100*time.Millisecond, "how long to repeat a row, beyond its first few runs")
	flag.Parse()
	filter, err := regexp.Compile(*only)
	if err != nil {
		return fmt.Errorf("invalid -only: %w", err)
	}
	if *size < 1 {
		return fmt.Errorf("invalid -size %d: must be greater than 0", *size)
	}
	plan, err := readPlan()
	if err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	dir, err := os.MkdirTemp("", "skein-sweep-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	broker, err := findOrBuild(ctx, *binary, dir)
	if err != nil {
		return err
	}

	var clusters [2]*cluster
	for i, objects := range []int{*size, *size * factor} {
		log.Printf("filling a cluster with %d objects of each kind", objects)
		c, err := startCluster(broker, filepath.Join(dir, fmt.Sprint(objects)), plan)
		if err != nil {
			return err
		}
		defer c.stop()
		if err := c.populate(ctx, objects); err != nil {
			return err
		}
		clusters[i] = c
	}
	rows, err := discover(ctx, clusters[0])
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(plan.apply(rows), func(r row) bool { return !filter.MatchString(r.name) })
	if len(rows) == 0 {
		return errors.New("no row matches -only")
	}
	if err := installLibraries(ctx, dir, rows); err != nil {
		return err
	}

	log.Printf("measuring %d rows", len(rows))
	b, err := newBench(clusters, *budget)
	if err != nil {
		return err
	}
	results := b.measureAll(ctx, rows)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	fmt.Printf("Idle, the small broker uses %.1f%% of a core, and the large one %.1f%%.\n\n", 100*b.idle[0].share(), 100*b.idle[1].share())
	return report(os.Stdout, results)
}

// findOrBuild returns the absolute path of binary, or builds the checkout into dir if that is empty.
func findOrBuild(ctx context.Context, binary, dir string) (string, error) {
	if binary != "" {
		return filepath.Abs(binary)
	}
	binary = filepath.Join(dir, "broker")
	output, err := exec.CommandContext(ctx, "go", "-C", repository, "build", "-o", binary, "./cmd/broker").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build the broker: %w: %s", err, output)
	}
	return binary, nil
}
