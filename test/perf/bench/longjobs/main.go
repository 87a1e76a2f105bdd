// Command longjobs measures the CPU time that three brokers spend on jobs that run for long, and on the
// callers that wait for them:
//
//	go -C test/perf/bench run ./longjobs BINARY
//
// It needs Linux, and about 12,000 open files. docs/internals/benchmarks.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

type options struct {
	jobs     int
	slots    int
	only     string
	mixed    bool
	period   time.Duration
	profiles string
}

func main() {
	log.SetFlags(log.Ltime)
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	var o options
	flag.IntVar(&o.jobs, "jobs", 10_000, "running jobs, each of which has one waiting caller")
	flag.IntVar(&o.slots, "slots", 16, "jobs of each worker")
	flag.BoolVar(&o.mixed, "mixed", true, "give each worker jobs of many partitions, instead of those of one receive")
	flag.StringVar(&o.only, "only", "", "measure only this `load`: running or waiting")
	flag.DurationVar(&o.period, "for", longPoll, "how long each load is measured")
	flag.StringVar(&o.profiles, "profiles", "", "write the first broker's CPU profile of each load to this `directory`")
	flag.Parse()
	switch {
	case flag.NArg() != 1:
		return errors.New("usage: longjobs [flags] BINARY")
	case o.jobs < 1 || o.slots < 1:
		return errors.New("-jobs and -slots must be greater than 0")
	case o.only != "" && o.only != "running" && o.only != "waiting":
		return fmt.Errorf("invalid -only %q: must be running or waiting", o.only)
	case o.period < time.Second || o.period > 10*time.Minute:
		return errors.New("-for must be from 1s to 10m")
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	c, err := startCluster(ctx, flag.Arg(0))
	if err != nil {
		return err
	}
	defer c.close()
	defer stop() // first, so that the loads do not report the end of the brokers

	b := &bench{options: o, cluster: c}
	b.table.WriteString("| Load | Cores of all brokers | Extensions/s | Waits/s | Failed requests |\n|---|--:|--:|--:|--:|\n")
	err = b.measureAll(ctx)
	fmt.Print(b.table.String())
	return err
}

type bench struct {
	options
	*cluster
	table strings.Builder

	extensions, responses, failures atomic.Int64 // since the last measurement began
}

// measureAll changes one load at a time, because the callers need a whole long poll to arrive evenly.
func (b *bench) measureAll(ctx context.Context) error {
	log.Print("leasing the jobs")
	workers, err := b.lease(ctx)
	if err != nil {
		return err
	}
	if err := b.measure(ctx, "neither"); err != nil {
		return err
	}

	if b.only == "waiting" {
		b.awaitAll(ctx, workers)
		return b.measure(ctx, "waiting")
	}

	extending, stopExtending := context.WithCancel(ctx)
	defer stopExtending()
	b.extendAll(extending, workers)
	if err := b.measure(ctx, "running"); err != nil || b.only == "running" {
		return err
	}

	b.awaitAll(ctx, workers)
	if err := b.measure(ctx, "both"); err != nil {
		return err
	}
	stopExtending()
	return b.measure(ctx, "waiting")
}

// measure adds a row for the loads that are running. The rates show whether the machine has kept up with them.
func (b *bench) measure(ctx context.Context, load string) error {
	if !sleep(ctx, 2*extendInterval) {
		return ctx.Err()
	}
	log.Print("measuring: ", load)
	profiled := make(chan error, 1)
	go func() { profiled <- b.profile(ctx, load) }()
	b.extensions.Store(0)
	b.responses.Store(0)
	b.failures.Store(0)
	began := time.Now()
	before := b.cpuTime()
	if !sleep(ctx, b.period) {
		return ctx.Err()
	}
	used := b.cpuTime() - before
	seconds := time.Since(began).Seconds()
	fmt.Fprintf(&b.table, "| %s | %.2f | %.0f | %.0f | %d |\n", load, used.Seconds()/seconds,
		float64(b.extensions.Load())/seconds, float64(b.responses.Load())/seconds, b.failures.Load())
	return <-profiled
}

func (b *bench) profile(ctx context.Context, load string) error {
	if b.profiles == "" {
		return nil
	}
	url := fmt.Sprintf("http://%s:9253/debug/pprof/profile?seconds=%.0f", b.hosts[0], b.period.Seconds())
	profile, err := b.control.send(ctx, "GET", url, "")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(b.profiles, load+".pprof"), profile, 0o644)
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
