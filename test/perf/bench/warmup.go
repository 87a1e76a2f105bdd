package main

import (
	"context"
	"errors"
	"log"
	"slices"
	"time"
)

const (
	warmStreak        = 2  // consecutive warm rounds that end the warm-up of a pairing
	coldAttempts      = 3  // at a measured round, while Kafka is cold
	sustainedWindows  = 10 // a sustained load lasts this multiple of -window
	sustainedBacklogs = 10 // and has this multiple of the workload's jobs
)

// A measureFunc runs one round.
type measureFunc func(context.Context, pairing) (figures, error)

// warmUpKafka loads Kafka until JIT compilation stays below warmShare of its CPU time in each of its
// pairings, or until the limit has passed. It reports whether the former happened.
//
// Rounds alone warm it very slowly. The JVM optimizes a method after 5,000 to 15,000 calls, and a round
// sends each broker a few hundred to a thousand requests. Each pass therefore has two phases:
//
//  1. A real round of every remaining pairing, including topic creation and deletion. The JVM discards
//     compiled code that reaches a branch it has not seen, so it should see all of them early.
//  2. A sustained load of small requests for each pairing that was cold, on that pairing's code path.
//
// Warm pairings drop out, which leaves the time to the slowest paths, such as share groups. The
// compiler's thresholds keep their defaults, so the final code is that of a long-running broker.
func warmUpKafka(ctx context.Context, pairings []pairing, limit time.Duration, measure measureFunc) (warm bool) {
	remaining := slices.DeleteFunc(slices.Clone(pairings), func(p pairing) bool {
		return !isKafkaCluster(p.system.cluster) || p.workload.idle > 0 || p.workload.fault != nil
	})
	start := time.Now()
	hasTime := func() bool { return time.Since(start) < limit }
	streaks := map[string]int{}
	for len(remaining) > 0 && hasTime() {
		for _, p := range remaining {
			if !hasTime() {
				break
			}
			f, err := measure(ctx, p)
			logWarmUp(p, f, err)
			if err == nil && f[compilerShare] < warmShare {
				streaks[p.String()]++
			} else {
				streaks[p.String()] = 0
			}
		}
		for _, p := range remaining {
			if streaks[p.String()] == 0 && hasTime() {
				p.workload = sustained(p.workload)
				f, err := measure(ctx, p)
				logWarmUp(p, f, err)
			}
		}
		remaining = slices.DeleteFunc(remaining, func(p pairing) bool { return streaks[p.String()] == warmStreak })
		log.Printf("after %v of warm-up, %d loads remain: %v", time.Since(start).Round(time.Second), len(remaining), remaining)
	}
	return len(remaining) == 0
}

func logWarmUp(p pairing, f figures, err error) {
	if err != nil {
		log.Printf("warm-up with %v failed: %v", p, err)
		return
	}
	log.Printf("warm-up with %v: %v", p, f)
}

// sustained returns a long load that makes the requests of w as often as possible.
func sustained(w workload) workload {
	switch {
	case w.name == "txn": // its requests are small already
	case w.workers > 0 && w.backlogs > 0:
		w.measure = drainForWindow
		w.backlogs = sustainedBacklogs
		w.batch = min(w.batch, 10)
	default:
		w.measure = produceAndConsume
		w.backlogs = 0
		w.linger = 0
		w.inFlight = 2 * brokers // so few that the compiler gets CPU time
	}
	w.name = "sustained " + w.name
	w.windows = sustainedWindows
	return w
}

func produceAndConsume(ctx context.Context, r round) (figures, error) {
	ctx, t := newTasks(ctx)
	defer t.stop()
	t.start(func() error { return r.driver.consume(ctx, r, func([]byte) {}) })
	return measureProduce(ctx, r)
}

// drainForWindow reads the backlog for r.window at most. It has figures only if it reaches the end.
func drainForWindow(ctx context.Context, r round) (figures, error) {
	windowEnded := errors.New("the window has ended")
	ctx, cancel := context.WithTimeoutCause(ctx, r.window, windowEnded)
	defer cancel()
	f, err := measureDrain(ctx, r)
	return f, ignore(err, windowEnded)
}

// retryCold repeats a round in which Kafka was compiling, as even a warm JVM does now and then. The last
// attempt counts, warm or not.
func retryCold(measure measureFunc) measureFunc {
	return func(ctx context.Context, p pairing) (figures, error) {
		for attempt := 1; ; attempt++ {
			f, err := measure(ctx, p)
			if err != nil || f[compilerShare] < warmShare || attempt == coldAttempts {
				return f, err
			}
			log.Printf("%v was cold and is repeated: %v", p, f)
		}
	}
}
