package lag

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

var (
	modelCases = flag.Int("seeds", 100, "number of cases in TestTrafficModel")
	modelFirst = flag.Uint64("seed", 0, "seed of its first case")

	modelRandomBatch = flag.Duration("random-batch", 30*time.Second, "the most work in a batch for a random member")
)

const secondsPerDay = 24 * 60 * 60

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// between returns a random number whose logarithm is evenly distributed.
func between(random *rand.Rand, low, high float64) float64 {
	return low * math.Pow(high/low, random.Float64())
}

// randomTraffic returns traffic whose consumers are either too slow, or have a quarter of spare capacity.
func randomTraffic(random *rand.Rand, slow bool) traffic {
	t := traffic{
		rate:       between(random, 2, 5000),
		period:     1,
		writeTime:  1,
		jitter:     oneOf(random, 0, 0.25, 0.5),
		placement:  oneOf(random, evenKeys, skewedKeys),
		partitions: oneOf(random, 1, 3, 6, 12),
		capacity:   1.25,
		turn:       oneOf(random, 0, 0, 1, 5, 20),
		commit:     oneOf(random, 1, 5, 5, 15, 30, 60),
	}
	switch kind := random.IntN(50); {
	case kind == 0:
		t.period = secondsPerDay
		t.partitions = min(t.partitions, 3) // days of samples are costly
	case kind < 40:
		t.period = int(between(random, 2, 3600))
	}
	t.members = min(t.partitions, oneOf(random, 1, 1, 2, 3, 6))
	if t.period <= 60 {
		t.placement = oneOf(random, evenKeys, skewedKeys, batchesInTurn, batchesRandom)
	}
	// Larger random batches overload single members for minutes, so they have no spare capacity.
	if t.placement == batchesRandom && t.cycleOfBursts() > *modelRandomBatch {
		t.placement = batchesInTurn
	}
	if t.period > 1 {
		t.writeTime = oneOf(random, 1, 1+random.IntN(min(60, t.period/2)))
		t.background = oneOf(random, 0, 0, 0.3)
	}
	if slow {
		t.capacity = 0.3 + 0.5*random.Float64()
	}
	return t
}

// cycleOfBursts returns the mean time between two bursts that reach one member.
func (t *traffic) cycleOfBursts() time.Duration {
	period := time.Duration(t.period) * time.Second
	if t.placement == batchesInTurn || t.placement == batchesRandom {
		return period * time.Duration(t.members)
	}
	return period
}

// cycle returns the time between bursts or between commits, whichever is longer.
func (t *traffic) cycle() time.Duration {
	return max(t.cycleOfBursts(), time.Duration(t.commit)*time.Second)
}

// deadline is the time within which docs/internals/lag-evaluation.md says that a slow consumer is flagged.
func (t *traffic) deadline() time.Duration { return 5*time.Minute + 40*t.cycle() }

// outcome says when a rule first flagged a case, and why. The zero value means never.
type outcome struct {
	after time.Duration
	cause string
}

// runCase runs traffic for a time, and returns the outcomes of the default rules and of Burrow's.
func runCase(t traffic, random *rand.Rand, duration time.Duration) (outcomes [2]outcome) {
	s := newSimulation(t, random)
	states := []*State{s.newState(false), s.newState(true)}
	for s.now().Sub(simulationStart) < duration && slices.Contains(outcomes[:], outcome{}) {
		seen := s.refresh()
		for i, state := range states {
			if outcomes[i] != (outcome{}) {
				continue
			}
			state.Observe(seen...)
			if g, _ := state.Group("g"); g.Status > OK {
				outcomes[i] = outcome{after: s.now().Sub(simulationStart), cause: g.Cause}
			}
		}
	}
	return outcomes
}

// TestTrafficModel measures the figures of docs/internals/lag-evaluation.md, with -seeds 2000 -v.
func TestTrafficModel(t *testing.T) {
	integration.Simulation(t)
	var slow, healthy int
	var found, falseAlarms [2]int
	var minutes, cycles []float64 // until a slow consumer was flagged
	for seed := *modelFirst; seed < *modelFirst+uint64(*modelCases); seed++ {
		random := rand.New(rand.NewPCG(seed, 1))
		isSlow := seed%2 == 0
		c := randomTraffic(random, isSlow)
		duration := max(time.Hour, 10*c.cycle())
		counts := &falseAlarms
		if isSlow {
			slow++
			counts = &found
			duration = c.deadline()
		} else {
			healthy++
		}
		outcomes := runCase(c, random, duration)
		for i, o := range outcomes {
			if o.after > 0 {
				counts[i]++
			}
		}
		own := outcomes[0]
		switch {
		case isSlow && own.after == 0:
			t.Errorf("-seed %d: not flagged within %s: %+v", seed, duration, c)
		case isSlow && c.cycle() <= 10*time.Second:
			minutes = append(minutes, own.after.Minutes())
		case isSlow && c.cycle() >= 5*time.Minute:
			cycles = append(cycles, float64(own.after)/float64(c.cycle()))
		case !isSlow && own.after > 0:
			t.Logf("-seed %d: false alarm after %s: %s: %+v", seed, own.after, own.cause, c)
		}
	}
	t.Logf("slow consumers flagged in time: %d of %d; by Burrow's rules, %d", found[0], slow, found[1])
	t.Logf("healthy consumers ever flagged: %d of %d; by Burrow's rules, %d", falseAlarms[0], healthy, falseAlarms[1])
	t.Logf("with cycles up to 10 s, flagged after %s minutes", spread(minutes))
	t.Logf("with cycles from 5 minutes, flagged after %s cycles", spread(cycles))
	if 100*falseAlarms[0] >= healthy && falseAlarms[0] > 0 {
		t.Error("1% or more of the healthy consumers were flagged")
	}
}

func spread(values []float64) string {
	if len(values) == 0 {
		return "(no case)"
	}
	slices.Sort(values)
	return fmt.Sprintf("a median of %.1f and at most %.1f", values[len(values)/2], values[len(values)-1])
}
