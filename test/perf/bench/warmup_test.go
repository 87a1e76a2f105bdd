package main

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

// scriptedKafka returns the listed compiler shares for each pairing, and then none. A round takes a second.
func scriptedKafka(shares map[string][]float64) (measureFunc, map[string]int) {
	rounds := map[string]int{}
	return func(_ context.Context, p pairing) (figures, error) {
		time.Sleep(time.Second)
		name := p.String()
		f := figures{}
		if rounds[name] < len(shares[name]) {
			f[compilerShare] = shares[name][rounds[name]]
		}
		rounds[name]++
		return f, nil
	}, rounds
}

func TestWarmUpSpendsItsTimeOnColdLoads(t *testing.T) {
	cfg := config{Systems: allSystems, Workloads: []string{"100b", "job-1", "kill"}}
	shares := map[string][]float64{
		"100b on kafka-fsync": {0.3},
		"job-1 on kafka":      {0.4, 0.01, 0.2}, // one warm round is not enough
	}
	for limit, want := range map[time.Duration]map[string]int{
		0:               {},
		2 * time.Second: {"100b on kafka": 1, "100b on kafka-fsync": 1},
		time.Hour: {
			"100b on kafka":                 2,
			"100b on kafka-fsync":           3,
			"sustained 100b on kafka-fsync": 1,
			"job-1 on kafka":                5,
			"sustained job-1 on kafka":      2,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			measure, rounds := scriptedKafka(shares)
			warmUpKafka(t.Context(), cfg.pairings(), limit, measure)
			if !maps.Equal(rounds, want) {
				t.Errorf("within %v: ran %v, want %v", limit, rounds, want)
			}
		})
	}
}

func TestColdRoundIsRepeatedButNotHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pairing
		measure, _ := scriptedKafka(map[string][]float64{p.String(): {0.2, 0.01, 0.5, 0.4, 0.3}})
		for _, want := range []float64{0.01, 0.3} {
			f, err := retryCold(measure)(t.Context(), p)
			if err != nil || f[compilerShare] != want {
				t.Errorf("got %v, %v; want a compiler share of %v", f, err, want)
			}
		}
	})
}
