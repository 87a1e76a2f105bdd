package health

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Vitals are the measurements of one broker. The zero value is healthy.
type Vitals struct {
	Sync  time.Duration `json:"sync,omitempty"`  // median time of its recent disk probes
	Stall time.Duration `json:"stall,omitempty"` // age of its oldest running disk operation
	Disk  Share         `json:"disk,omitempty"`

	// Paused is the share of its own pauses, and Delays that of late pings, by peer. See limits.toScore.
	Paused time.Duration                      `json:"paused,omitempty"`
	Delays map[topology.Ordinal]time.Duration `json:"delays,omitempty"`

	// Starved is the share of time with a queue for the CPU. That is no stall, but it explains one.
	Starved Share `json:"starved,omitempty"`

	// Excused lists the causes for which it must not be found impaired.
	Excused []topology.ImpairmentCause `json:"excused,omitempty"`
	// Impaired lists the brokers that it considers impaired.
	Impaired []topology.Ordinal `json:"impaired,omitempty"`
}

// outlierRatio is how many times worse than its peers a suspect is.
const outlierRatio = 4

// limits are the times, which all follow from the failure timeout.
type limits struct {
	timeout time.Duration

	tick     time.Duration // between calls of Monitor.Tick
	exchange time.Duration // between two exchanges of vitals with one peer
	window   time.Duration // how long probes and reports count, and a suspicion must last
	memory   time.Duration // the time constant of a Share

	// The shortest waits that count.
	queued   time.Duration // for the CPU, toward Vitals.Starved
	slowSync time.Duration // for a disk probe
	late     time.Duration // for a ping or the CPU; by default, less than TCP's shortest retransmission timeout
	hang     time.Duration // for any other disk operation

	stall     time.Duration // a disk operation of this age makes the broker withdraw
	maxPauses time.Duration // bounds Monitor.recentPauses

	loading time.Duration // after a move: how long a stall may be due to the moved ranges
	calm    time.Duration // without stalls, after which shared stalls and relapses are forgotten
	retry   time.Duration // the longest time for which either keeps a range from moving
}

func newLimits(timeout time.Duration) limits {
	timeout = max(timeout, time.Second) // lower thresholds would take ordinary jitter for a fault
	return limits{
		timeout:   timeout,
		tick:      timeout / 10,
		exchange:  timeout / 2,
		window:    3 * timeout,
		memory:    10 * timeout,
		queued:    timeout / 40,
		slowSync:  timeout / 10,
		late:      timeout * 15 / 100,
		hang:      timeout / 2,
		stall:     3 * timeout,
		maxPauses: timeout * 3 / 2,
		loading:   15 * timeout,
		calm:      60 * timeout,
		retry:     600 * timeout,
	}
}

// countable returns how much of one wait counts toward a Share. A wait that reaches its deadline is
// handled as a failure, and must not also leave the broker impaired afterwards.
func countable(wait, deadline time.Duration) time.Duration { return min(wait, deadline*5/6) }

// probeWindow holds the recent disk probes.
type probeWindow struct {
	probes  []probe
	fastest time.Duration
	median  time.Duration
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
	w.fastest = times[0]
	w.median = times[len(times)/2]
}
