package ownership

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
)

// metrics of the package; docs/reference/metrics.md describes them. A nil Registerer exports none.
type metrics struct {
	decisions *prometheus.CounterVec
	persists  prometheus.Histogram
	ranges    *prometheus.GaugeVec
}

func newMetrics(to prometheus.Registerer) *metrics {
	with := metric.With(to)
	return &metrics{
		decisions: with.CounterVec("skein_ownership_decisions_total", "Generations opened in ranges that this broker replicates, by the reason the previous one closed.", "reason"),
		persists:  with.Histogram("skein_ownership_persist_seconds", "Time to persist promises and decisions.", prometheus.ExponentialBuckets(20e-6, 4, 9)),
		ranges:    with.GaugeVec("skein_ownership_ranges", "Token ranges by their state on this broker: led, elsewhere, sealed, waiting.", "state"),
	}
}

// decided counts the successors of d. A resignation's free text would make the label unbounded.
func (m *metrics) decided(d *topology.Decision) {
	for _, g := range d.Next {
		m.decisions.WithLabelValues(cmp.Or(reasons[g.Reason].name, "lost")).Inc()
	}
}

func (m *metrics) countRanges(v *view) {
	counts := map[string]int{"led": 0, "elsewhere": 0, "sealed": 0, "waiting": 0}
	for _, r := range v.ranges {
		switch {
		case r.Sealed:
			counts["sealed"]++
		case r.Waits != "":
			counts["waiting"]++
		case r.Here:
			counts["led"]++
		default:
			counts["elsewhere"]++
		}
	}
	for state, n := range counts {
		m.ranges.WithLabelValues(state).Set(float64(n))
	}
}
