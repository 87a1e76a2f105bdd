// Package metric defines and registers a Prometheus metric in one line.
package metric

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Factory registers each metric that it makes. It panics if a name is taken.
type Factory struct{ auto promauto.Factory }

// With returns a Factory for r. If r is nil, the metrics work but are not exported.
func With(r prometheus.Registerer) Factory { return Factory{promauto.With(r)} }

// Counter returns a new counter.
func (f Factory) Counter(name, help string) prometheus.Counter {
	return f.auto.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

// CounterVec returns a new family of counters.
func (f Factory) CounterVec(name, help string, labels ...string) *prometheus.CounterVec {
	return f.auto.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

// CounterFunc exports a counter that value reads at each scrape.
func (f Factory) CounterFunc(name, help string, value func() float64) {
	f.auto.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, value)
}

// Gauge returns a new gauge.
func (f Factory) Gauge(name, help string) prometheus.Gauge {
	return f.auto.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
}

// GaugeVec returns a new family of gauges.
func (f Factory) GaugeVec(name, help string, labels ...string) *prometheus.GaugeVec {
	return f.auto.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
}

// GaugeFunc exports a gauge that value reads at each scrape.
func (f Factory) GaugeFunc(name, help string, value func() float64) {
	f.auto.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
}

// Flag exports a gauge that is 1 while isSet returns true, and otherwise 0.
func (f Factory) Flag(name, help string, isSet func() bool) {
	f.GaugeFunc(name, help, func() float64 { return Of(isSet()) })
}

// Histogram returns a new histogram.
func (f Factory) Histogram(name, help string, buckets []float64) prometheus.Histogram {
	return f.auto.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
}

// HistogramVec returns a new family of histograms.
func (f Factory) HistogramVec(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return f.auto.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
}

// Of returns 1 for true and 0 for false.
func Of(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
