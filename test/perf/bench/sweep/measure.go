package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	// A row runs some times, and then until its time is used up.
	firstRuns   = 3
	recheckRuns = 11
	// costlyRow is the CPU time of the large broker after which a row stops, however often it has run.
	costlyRow = 2 * time.Second

	// settleTime lets the broker's threads go to sleep. The kernel then adds their last time to the clock.
	settleTime = time.Millisecond
)

var errBelowIdle = errors.New("it costs no more than the idle broker")

type bench struct {
	clusters [2]*cluster // small and large
	idle     [2]idleTrace
	rowTime  time.Duration
}

func newBench(clusters [2]*cluster, rowTime time.Duration) (*bench, error) {
	idle, err := traceIdle(clusters)
	return &bench{clusters, idle, rowTime}, err
}

// A sample is one run of a row.
type sample struct {
	usage
	elapsed time.Duration
	peak    int64         // RSS in bytes
	library time.Duration // the CPU time of a library call
}

// A result has a row's cost in the small and the large cluster, or the reason why it has none.
type result struct {
	row
	costs   [2]sample
	first   time.Duration // the large broker's CPU time in the first run, which finds the caches cold
	failure error
}

func (r result) growth() float64 { return float64(r.costs[1].cpu) / float64(r.costs[0].cpu) }

func (r result) exceedsLimit() bool { return r.growth() > r.Scope.limit() }

// measureAll measures the rows, and then again those that exceed their limit. The second result counts,
// so that a disturbance such as one garbage collection does not put a row at the top.
func (b *bench) measureAll(ctx context.Context, rows []row) (results []result) {
	for _, r := range rows {
		results = append(results, b.measure(ctx, r, firstRuns))
	}
	for i, r := range results {
		isSuspect := r.failure == nil && r.exceedsLimit() && r.costs[1].cpu < costlyRow
		if isSuspect || errors.Is(r.failure, errBelowIdle) {
			results[i] = b.measure(ctx, r.row, recheckRuns)
			results[i].first = r.first
		}
	}
	return results
}

// measure alternates between the clusters, so that a change in the machine's speed affects both.
func (b *bench) measure(ctx context.Context, r row, minRuns int) result {
	if r.skip != "" {
		return result{row: r, failure: errors.New(r.skip)}
	}
	var samples [2][]sample
	var used time.Duration
	start := time.Now()
	for runs := 1; ; runs++ {
		for i, c := range b.clusters {
			s, err := c.runOnce(ctx, r)
			if err != nil {
				return result{row: r, failure: fmt.Errorf("failed: %w", err)}
			}
			samples[i] = append(samples[i], s)
		}
		used += samples[1][runs-1].cpu
		isCostly := used > max(costlyRow, b.rowTime)
		hasEnoughRuns := runs >= minRuns && time.Since(start) > b.rowTime
		if isCostly || hasEnoughRuns {
			return b.summarize(r, samples)
		}
	}
}

// summarize takes the lower quartiles of the samples and their highest peak, and subtracts the idle CPU time.
func (b *bench) summarize(r row, samples [2][]sample) result {
	measured := result{row: r}
	first := samples[1][0]
	measured.first = max(0, first.cpu-b.idle[1].during(first.elapsed))
	for i := range samples {
		cost := &measured.costs[i]
		var cpu, elapsed, library []time.Duration
		var written []int64
		for _, s := range samples[i] {
			cpu = append(cpu, s.cpu)
			elapsed = append(elapsed, s.elapsed)
			library = append(library, s.library)
			written = append(written, s.written)
			cost.peak = max(cost.peak, s.peak)
		}
		cost.cpu = lowerQuartile(cpu) - b.idle[i].during(lowerQuartile(elapsed))
		cost.library = lowerQuartile(library)
		cost.written = lowerQuartile(written)
		if cost.cpu <= 0 {
			measured.failure = errBelowIdle
		}
	}
	return measured
}

// runOnce creates what a row needs, measures its step, and removes what it has left.
func (c *cluster) runOnce(ctx context.Context, r row) (sample, error) {
	c.runs++
	s := c.newScript(c.runs)
	if program := programs[r.library()]; program != nil { // its start is slow, so the idle broker would blur the row
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		started, err := c.startInterpreter(ctx, program)
		if err != nil {
			return sample{}, err
		}
		defer started.stop()
		c.interpreter = started
	}
	for _, name := range c.plan.temporaryObjects(r) {
		object := c.plan.Temporary[name]
		defer func() {
			for _, step := range object.Remove {
				_ = s.run(ctx, step) // the row may have removed the object
			}
		}()
		if err := s.run(ctx, object.Create...); err != nil {
			return sample{}, err
		}
	}
	if err := s.run(ctx, r.Before...); err != nil {
		return sample{}, err
	}
	if len(s.responses) > 0 {
		time.Sleep(settleTime)
	}
	measured, err := c.observe(func() error { return s.run(ctx, r.Run) })
	if err == nil && r.library() != "" {
		printed := s.responses[len(s.responses)-1]
		measured.library, err = time.ParseDuration(strings.TrimSpace(string(printed)))
	}
	if err != nil {
		return sample{}, err
	}
	return measured, s.run(ctx, r.After...)
}

// observe returns what the broker uses while fn runs.
func (c *cluster) observe(fn func() error) (sample, error) {
	resetErr := c.resetPeakMemory()
	start := time.Now()
	before, beforeErr := c.usage()
	err := fn()
	time.Sleep(settleTime)
	after, afterErr := c.usage()
	elapsed := time.Since(start)
	peak, peakErr := c.peakMemory()
	used := usage{after.cpu - before.cpu, after.written - before.written}
	return sample{usage: used, elapsed: elapsed, peak: peak}, errors.Join(err, resetErr, beforeErr, afterErr, peakErr)
}
