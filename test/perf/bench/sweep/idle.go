package main

import (
	"cmp"
	"slices"
	"time"
)

// idleTime covers one sample of the lag monitor, which is an idle broker's largest periodic task.
const idleTime = 10 * time.Second

// An idleTrace is the CPU clock of a broker without requests, read about once a millisecond.
type idleTrace []reading

type reading struct{ at, cpu time.Duration }

func traceIdle(clusters [2]*cluster) (traces [2]idleTrace, _ error) {
	for start := time.Now(); time.Since(start) < idleTime; time.Sleep(time.Millisecond) {
		for i, c := range clusters {
			cpu, err := c.cpuTime()
			if err != nil {
				return traces, err
			}
			traces[i] = append(traces[i], reading{time.Since(start), cpu})
		}
	}
	return traces, nil
}

// share returns the part of a core that the broker used.
func (t idleTrace) share() float64 {
	first, last := t[0], t[len(t)-1]
	return float64(last.cpu-first.cpu) / float64(last.at-first.at)
}

// during returns the lower quartile of the CPU time in periods of the given length. Idle work comes in bursts, which
// most short periods miss. Subtracting the mean from a row would therefore favor the large broker.
func (t idleTrace) during(length time.Duration) time.Duration {
	var used []time.Duration
	for _, from := range t {
		to, _ := slices.BinarySearchFunc(t, from.at+length, func(r reading, at time.Duration) int { return cmp.Compare(r.at, at) })
		if to < len(t) {
			used = append(used, t[to].cpu-from.cpu)
		}
	}
	if len(used) == 0 {
		return time.Duration(t.share() * float64(length))
	}
	return lowerQuartile(used)
}

// lowerQuartile suits measurements to which noise only adds.
func lowerQuartile[T cmp.Ordered](values []T) T {
	return slices.Sorted(slices.Values(values))[(len(values)-1)/4]
}
