package bench

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// maxLatency is the highest quantile that a Histogram can report. The maximum and mean are exact.
const maxLatency = 365 * 24 * time.Hour

// Histogram records durations to two significant digits. The zero value is empty. It is not safe
// for concurrent use.
type Histogram struct {
	hdr *hdrhistogram.Histogram
	sum float64
	max time.Duration
}

func (h *Histogram) counts() *hdrhistogram.Histogram {
	if h.hdr == nil {
		h.hdr = hdrhistogram.New(1, int64(maxLatency), 2)
	}
	return h.hdr
}

// Add records d. A negative duration counts as 0.
func (h *Histogram) Add(d time.Duration) { h.AddN(d, 1) }

// AddN records d n times.
func (h *Histogram) AddN(d time.Duration, n uint64) {
	d = max(d, 0)
	_ = h.counts().RecordValues(int64(min(d, maxLatency)), int64(n)) // fails only out of range
	h.sum += float64(d) * float64(n)
	h.max = max(h.max, d)
}

// Count returns the number of recorded durations.
func (h *Histogram) Count() uint64 { return uint64(h.counts().TotalCount()) }

// Quantile returns the q-quantile (0 to 1), at most 1% too high, or 0 if h is empty.
func (h *Histogram) Quantile(q float64) time.Duration {
	n := float64(h.Count())
	if n == 0 {
		return 0
	}
	rank := min(math.Floor(q*n)+1, n) // round up, so that small samples do not understate the tail
	return min(time.Duration(h.hdr.ValueAtPercentile(100*rank/n)), h.max)
}

// Latency is a summary of a Histogram, in milliseconds.
type Latency struct {
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p99.9"`
	Max  float64 `json:"max"`
	Mean float64 `json:"mean"`
}

// Summary is nil for an empty histogram.
func (h *Histogram) Summary() *Latency {
	if h.Count() == 0 {
		return nil
	}
	ms := func(d time.Duration) float64 { return round3(float64(d) / 1e6) }
	return &Latency{ms(h.Quantile(0.5)), ms(h.Quantile(0.99)), ms(h.Quantile(0.999)), ms(h.max), round3(h.sum / float64(h.Count()) / 1e6)}
}
