package main

import (
	"context"
	"log"
	"slices"
	"time"
)

// warmUpKafka loads Kafka until JIT compilation stays below warmShare of its CPU time in every
// selected workload, or until the time is up. It alternates between two phases:
//
//  1. The real rounds, including topic creation and deletion. The JVM discards compiled code that
//     reaches a branch it has not seen, so it should see all of them early.
//  2. Many small requests. The JVM optimizes a method after thousands of calls, which takes minutes
//     with full batches. Few requests are in flight, which leaves CPU time for the compiler.
//
// The compiler's thresholds keep their defaults, so the final code is that of a long-running broker.
func warmUpKafka(ctx context.Context, run *runner) {
	loads := slices.DeleteFunc(run.cfg.pairings(), func(p pairing) bool {
		return p.system.name != apacheKafka || p.workload.idle > 0 || p.workload.fault != nil
	})
	deadline := time.Now().Add(run.cfg.Warmup)
	isWarm := func(w workload) bool {
		if time.Now().After(deadline) {
			return false
		}
		f, err := run.measure(ctx, pairing{loads[0].system, w})
		if err != nil {
			log.Printf("warm-up with %s failed: %v", w.name, err)
			return false
		}
		log.Printf("warm-up with %s: %v", w.name, f)
		return f[compilerShare] < warmShare
	}
	smallRequests := func(ctx context.Context, r round) (figures, error) {
		ctx, t := newTasks(ctx)
		defer t.stop()
		t.start(func() error { return r.driver.consume(ctx, r, func([]byte) {}) })
		r.window = min(35*time.Second, time.Until(deadline)*3/4)
		return measureProduce(ctx, r)
	}

	defer run.dropBacklogs(ctx)
	for time.Now().Before(deadline) {
		warm := true
		for _, p := range loads {
			warm = isWarm(p.workload) && warm
		}
		if warm {
			return
		}
		for _, codec := range []string{"zstd", ""} {
			isWarm(workload{name: "small requests", measure: smallRequests, size: 1024, codec: codec, inFlight: 6})
		}
	}
}
