//go:build integration

package sim

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	_ "github.com/skeinmq/skein/internal/base/testgc"
)

var (
	allSeeds   = flag.Bool("all-seeds", false, "run all fixed seeds instead of the first three of the long tests, and the mutations")
	traceLines = flag.Int("lines", 400, "lines of the trace of a failure")
)

// attemptSeed runs a seed. One that fails is run again, this time with its trace.
func attemptSeed(seed uint64, cfg Config) error {
	s := New(seed, cfg)
	err := s.Run()
	if err == nil {
		return nil
	}
	again := New(seed, cfg)
	again.tracing = true
	second := again.Run()
	if second == nil || again.steps != s.steps || again.digest != s.digest {
		return fmt.Errorf("seed %d: does not replay: %v after %d steps, then %v after %d", seed, err, s.steps, second, again.steps)
	}
	return fmt.Errorf("seed %d (%+v): %w\n%s\n=> %v", seed, again.cfg, err, again.Trace(*traceLines), err)
}

// TestSeeds runs clusters with all kinds of faults.
func TestSeeds(t *testing.T) {
	t.Parallel()
	runSeeds(t, 90, Config{})
}

// TestT3TopicChurnSeeds deletes, re-creates and grows a topic in every run; the other tests do so in
// half of theirs.
func TestT3TopicChurnSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	runSeeds(t, 10, Config{Churn: true})
}

// TestP16OverlapSeeds lets group commits overlap, with many writers.
func TestP16OverlapSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	runSeeds(t, 3, Config{Overlaps: true, Churn: true, Writers: 10})
}

// TestF10SeedsWithFlushInterval acknowledges from page caches: a power cut counts as a lost disk (P5).
func TestF10SeedsWithFlushInterval(t *testing.T) {
	t.Parallel()
	runSeeds(t, 40, Config{Interval: true})
}

// TestScaleSeeds changes the number of brokers all the time, with all kinds of faults (R4, O9, O10).
func TestScaleSeeds(t *testing.T) {
	t.Parallel()
	runSeeds(t, 54, Config{Most: 6})
}

// TestF10ScaleSeedsWithFlushInterval is both at once.
func TestF10ScaleSeedsWithFlushInterval(t *testing.T) {
	t.Parallel()
	runSeeds(t, 20, Config{Most: 6, Interval: true})
}

// runSeeds runs the first of the fixed seeds 1 to n, or those that the flags select.
func runSeeds(t *testing.T, n int, cfg Config) {
	if raceEnabled || !*allSeeds && n > 10 {
		n = 3
	}
	list := seeds.Range(1, n)
	failed := 0
	began := time.Now()
	for _, seed := range list {
		if err := attemptSeed(seed, cfg); err != nil {
			t.Error(err)
			failed++
		}
		if failed == 3 {
			break
		}
	}
	t.Logf("%d seeds from %d in %v", len(list), list[0], time.Since(began))
}

// TestRunsRepeat: the same seed gives the same run, event by event. Without it no failure could be looked at.
func TestRunsRepeat(t *testing.T) {
	t.Parallel()
	seeds := uint64(20)
	if raceEnabled || !*allSeeds {
		seeds = 1
	}
	for seed := range seeds {
		a, b := New(seed+1, Config{}), New(seed+1, Config{})
		b.tracing = true // looking on changes nothing
		errA, errB := a.Run(), b.Run()
		if a.steps != b.steps || a.digest != b.digest || fmt.Sprint(errA) != fmt.Sprint(errB) {
			t.Fatalf("seed %d: %d steps (%x, %v), and then %d (%x, %v)", seed+1, a.steps, a.digest, errA, b.steps, b.digest, errB)
		}
	}
}

// In these runs, a topic is deleted while its pending batch needs a follower that is catching up (T3).
func TestT3DeletionEndsAPendingBatch(t *testing.T) {
	t.Parallel()
	for seed, cfg := range map[uint64]Config{1798294575657486: {}, 1798294736824430: {Churn: true}} {
		if err := attemptSeed(seed, cfg); err != nil {
			t.Error(err)
		}
	}
}
