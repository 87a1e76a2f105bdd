package health

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Vitals are the measurements of one broker. The zero value is healthy.
type Vitals struct {
	Sync   time.Duration `json:"sync,omitempty"`   // median time of its recent disk probes
	Stall  time.Duration `json:"stall,omitempty"`  // age of its oldest running disk operation
	Paused time.Duration `json:"paused,omitempty"` // delay score of its own timer

	// Delays holds the delay scores of its pings, by peer.
	Delays map[topology.Ordinal]time.Duration `json:"delays,omitempty"`

	// Impaired lists the brokers that it considers impaired.
	Impaired []topology.Ordinal `json:"impaired,omitempty"`
}

// outlierRatio is how many times slower than its peers a suspect is.
const outlierRatio = 4

// limits are the thresholds, which all follow from the failure timeout.
type limits struct {
	timeout time.Duration

	tick     time.Duration // between calls of Monitor.Tick
	exchange time.Duration // between two exchanges of vitals with one peer
	slowSync time.Duration // a faster disk is never a suspect
	stall    time.Duration // a disk operation of this age has stalled
	window   time.Duration // how long probes and reports count, and a state must last to change a verdict

	// A delay score adds up the delays of at least late, and falls by late per failure timeout. One
	// delay adds at most maxDelay, so that a single pause or partition stays below suspectScore.
	late         time.Duration // less than TCP's shortest retransmission timeout, by default
	maxDelay     time.Duration
	suspectScore time.Duration
	maxScore     time.Duration
	frozenScore  time.Duration // how long the score of a peer that is down does not fall
}

func newLimits(timeout time.Duration) limits {
	timeout = max(timeout, time.Second) // lower thresholds would take ordinary jitter for a fault
	late := timeout * 15 / 100
	return limits{
		timeout:      timeout,
		tick:         timeout / 10,
		exchange:     timeout / 2,
		slowSync:     timeout / 10,
		stall:        3 * timeout,
		window:       3 * timeout,
		late:         late,
		maxDelay:     3 * late,
		suspectScore: 4 * late,
		maxScore:     10 * late,
		frozenScore:  10 * timeout,
	}
}

// addDelay returns a delay score after another measurement.
func (l *limits) addDelay(score, delay time.Duration) time.Duration {
	if delay < l.late {
		return score
	}
	return min(score+min(delay, l.maxDelay), l.maxScore)
}

// decay returns a delay score one tick later.
func (l *limits) decay(score time.Duration) time.Duration {
	ticksPerTimeout := l.timeout / l.tick
	return max(0, score-l.late/ticksPerTimeout)
}

// probeWindow holds the recent disk probes.
type probeWindow struct {
	probes []probe
	median time.Duration
}

type probe struct {
	ended time.Time
	took  time.Duration
}

func (w *probeWindow) add(latest probe, window time.Duration) {
	w.probes = slices.DeleteFunc(w.probes, func(p probe) bool { return latest.ended.Sub(p.ended) > window })
	w.probes = append(w.probes, latest)
	times := make([]time.Duration, len(w.probes))
	for i, p := range w.probes {
		times[i] = p.took
	}
	slices.Sort(times)
	w.median = times[len(times)/2]
}
