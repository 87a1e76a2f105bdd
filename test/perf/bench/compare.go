package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	roundTimeout   = 2 * time.Minute // in addition to the window
	failoverRounds = 3               // they are slow, and hardly depend on the speed of the machine
	postRounds     = 5               // at least, because tail latencies vary most
	maxRepeats     = 12              // of noisy or failed rounds in a run
	maxFailures    = 2               // after which the remaining rounds of a pairing are skipped
)

// A runner runs rounds on its clusters, one at a time.
type runner struct {
	cfg      config
	setup    setup
	clusters map[string]*cluster
	pools    map[int]*pool    // by value size
	backlogs map[string]round // filled topics that later rounds reuse, by pairing
	failures map[string]int   // by pairing
	repeats  int              // of noisy or failed rounds, that the run has left
	warm     bool             // the warm-up has finished, so a cold round is worth repeating

	pageReports int // when last checked
}

// compare runs the selected workloads. Figures that are compared with each other are measured in
// turns, because the machine's speed may drift.
func compare(ctx context.Context, cfg config) error {
	run := &runner{cfg: cfg, setup: describeSetup(cfg), clusters: map[string]*cluster{},
		pools: map[int]*pool{}, backlogs: map[string]round{}, failures: map[string]int{}, repeats: maxRepeats}
	for i, name := range cfg.clusterNames() {
		log.Printf("starting %s", name)
		c, err := startCluster(ctx, cfg, name, i)
		if err == nil && cfg.Counts {
			err = c.startCounting()
		}
		if err != nil {
			return fmt.Errorf("start %s: %w", name, err)
		}
		run.clusters[name] = c
	}
	log.Print("all clusters are ready")
	run.warm = warmUpKafka(ctx, cfg.pairings(), cfg.Warmup, run.measure)
	run.dropBacklogs(ctx)

	for _, w := range workloads {
		turns := slices.DeleteFunc(cfg.pairings(), func(p pairing) bool {
			return cmp.Or(p.workload.scales, p.workload.name) != w.name
		})
		for number := range cfg.rounds(w) {
			for _, p := range turns {
				if err := run.record(ctx, p, number); err != nil {
					return err
				}
			}
			slices.Reverse(turns)
		}
		run.dropBacklogs(ctx)
	}
	if len(run.failures) > 0 {
		return fmt.Errorf("rounds failed: %q", slices.Sorted(maps.Keys(run.failures)))
	}
	return nil
}

// rounds returns how often each system runs w.
func (cfg config) rounds(w workload) int {
	rounds := min(cfg.Rounds, cmp.Or(w.rounds, cfg.Rounds))
	switch {
	case cfg.Smoke, cfg.Counts:
		return rounds
	case cfg.isPublished():
		return headlineRounds(w, rounds)
	case w.post && !w.upkeep:
		return max(rounds, postRounds)
	}
	return rounds
}

// record measures a round, repeats it once if it was noisy or failed, and stores each attempt. It
// returns an error only if it cannot store one.
func (run *runner) record(ctx context.Context, p pairing, number int) error {
	isPaced := p.workload.rate > 0 && p.workload.fault == nil
	tailsMatter := !run.cfg.Smoke && !run.cfg.Cloud && !run.cfg.Counts && !run.cfg.isPublished()
	measure := run.measure
	if run.warm {
		measure = retryCold(measure)
	}
	for attempt := 0; run.failures[p.String()] < maxFailures; attempt++ {
		if isPaced && tailsMatter {
			run.awaitPageReports()
		}
		f, err := measure(ctx, p)
		res := result{System: p.system.name, Workload: p.workload.name, Round: number, Figures: f,
			Version: run.cfg.Versions[p.system.cluster], Setup: run.setup}
		if err != nil {
			res.Error = err.Error()
			run.failures[p.String()]++
		}
		log.Printf("%v, round %d: %v %s", p, number+1, f, res.Error)
		if err := appendResult(run.cfg.Out, res); err != nil {
			return err
		}
		if good := err == nil && f[otherLoad] <= noisyLoad; good || attempt > 0 || p.workload.upkeep || run.repeats == 0 || run.cfg.Smoke {
			break
		}
		run.repeats--
	}
	return nil
}

// measure runs one round, on a new topic or on the pairing's backlog.
func (run *runner) measure(ctx context.Context, p pairing) (f figures, err error) {
	s, w := p.system, p.workload
	if run.pools[w.size] == nil {
		run.pools[w.size] = newPool(w.size)
	}
	r := round{workload: w, cluster: run.clusters[s.cluster], driver: s.driver, pool: run.pools[w.size],
		topic:  topic{rand.Text()[:8], partitions + w.idle, s.name == kafkaFsync, w.workers > 0},
		window: run.cfg.Window * time.Duration(max(1, w.windows)), backlog: w.backlogs * run.cfg.Backlog,
		slowdown: run.cfg.Slowdown}
	if w.workers > 0 {
		r.driver, r.backlog = queueDriver{s.driver}, r.backlog/5
	}
	if w.batch == 1 { // each job costs round trips
		r.backlog /= 20
	}
	if run.cfg.Smoke {
		r.delayed, r.window = r.delayed/100, run.cfg.Window
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.cluster.repair(ctx))
		}
		if run.backlogs[p.String()].topic != r.topic {
			run.dropTopic(ctx, r)
		}
	}()
	const fillTime = 100 * time.Microsecond // allowed per record
	limited, cancel := context.WithTimeout(ctx, roundTimeout+2*r.window+time.Duration(r.backlog)*fillTime)
	defer cancel()

	if w.cold {
		if err := r.cluster.restartEmpty(limited, w.upkeep); err != nil {
			return nil, err
		}
	}
	if filled, ok := run.backlogs[p.String()]; ok {
		r.topic = filled.topic
	} else if err := r.cluster.prepareTopic(limited, r.topic); err != nil {
		return nil, fmt.Errorf("create a topic: %w", err)
	} else if r.backlog > 0 {
		if r.delayed > 0 {
			err = produceDelayed(limited, r)
		}
		if err := errors.Join(err, saturate(limited, r, r.backlog, new(atomic.Int64))); err != nil {
			return nil, fmt.Errorf("fill the backlog: %w", err)
		}
		if !w.firstRead {
			run.backlogs[p.String()] = r
		}
		run.settle(r.cluster)
	}
	if bulk := w.inFlight >= inFlight && r.backlog == 0; bulk && !run.cfg.Smoke {
		if err := prefaultMemory(r.window); err != nil {
			return nil, err
		}
	}
	return w.measure(limited, r)
}

func (run *runner) dropBacklogs(ctx context.Context) {
	for _, r := range run.backlogs {
		run.dropTopic(ctx, r)
	}
	clear(run.backlogs)
}

// dropTopic frees a round's disk space and page cache, so that all rounds start alike.
func (run *runner) dropTopic(ctx context.Context, r round) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if err := r.cluster.retry(ctx, r.cluster.deleteTopic, r.topic); err != nil {
		log.Printf("cannot delete topic %s: %v", r.topic.name, err)
	}
	run.settle(r.cluster)
}

// settle keeps deferred work, such as removing files and writeback, out of the next measurement.
func (run *runner) settle(c *cluster) {
	if run.cfg.Smoke {
		return
	}
	const interval = 200 * time.Millisecond
	m := newMeter(c)
	for range 50 {
		before := m.brokerTime()
		time.Sleep(interval)
		if m.brokerTime()-before < interval.Seconds()/3 {
			break
		}
	}
	syscall.Sync()
}
