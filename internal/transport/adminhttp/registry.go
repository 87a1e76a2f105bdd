package adminhttp

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// collectorPatience is how long a scrape waits for a collector while the disk is stalled.
const collectorPatience = 500 * time.Millisecond

// Registry is a Prometheus registry whose scrapes finish although the disk hangs. A collector that
// computes its values may need a lock whose holder waits for the disk, directly or through other
// locks. While the disk is stalled, a scrape omits such a collector instead of waiting for it.
type Registry struct {
	*prometheus.Registry
	diskStalled func() bool
}

// NewRegistry returns an empty registry. Only scrapes call diskStalled, which must not block.
func NewRegistry(diskStalled func() bool) *Registry {
	return &Registry{Registry: prometheus.NewRegistry(), diskStalled: diskStalled}
}

// Register implements prometheus.Registerer.
func (r *Registry) Register(c prometheus.Collector) error {
	return r.Registry.Register(r.bound(c))
}

// MustRegister implements prometheus.Registerer.
func (r *Registry) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		r.Registry.MustRegister(r.bound(c))
	}
}

func (r *Registry) bound(c prometheus.Collector) prometheus.Collector {
	switch c.(type) {
	case prometheus.Gauge, prometheus.Counter, prometheus.Histogram,
		*prometheus.GaugeVec, *prometheus.CounterVec, *prometheus.HistogramVec:
		return c // it stores its values
	}
	return &boundedCollector{Collector: c, diskStalled: r.diskStalled}
}

type boundedCollector struct {
	prometheus.Collector
	diskStalled func() bool
	abandoned   atomic.Int32 // collections that still run after their scrape gave up
}

// Collect implements prometheus.Collector.
func (c *boundedCollector) Collect(out chan<- prometheus.Metric) {
	if c.abandoned.Load() > 0 && c.diskStalled() {
		return // repeated scrapes must not accumulate goroutines
	}
	metrics := make(chan prometheus.Metric, 64)
	go c.evaluate(metrics)
	patience := time.NewTicker(collectorPatience)
	defer patience.Stop()
	for {
		select {
		case m, ok := <-metrics:
			if !ok {
				return
			}
			out <- m
		case <-patience.C:
			if len(metrics) == 0 && c.diskStalled() {
				c.abandoned.Add(1)
				go c.discard(metrics)
				return
			}
		}
	}
}

func (c *boundedCollector) evaluate(metrics chan<- prometheus.Metric) {
	defer close(metrics)
	// A GaugeFunc or CounterFunc is its own metric, and calls its function only in Write.
	lazy, ok := c.Collector.(prometheus.Metric)
	if !ok {
		c.Collector.Collect(metrics)
		return
	}
	m := &evaluatedMetric{Metric: lazy}
	m.err = lazy.Write(&m.value)
	metrics <- m
}

func (c *boundedCollector) discard(metrics <-chan prometheus.Metric) {
	for range metrics {
	}
	c.abandoned.Add(-1)
}

// evaluatedMetric is the result of a GaugeFunc or CounterFunc.
type evaluatedMetric struct {
	prometheus.Metric
	value dto.Metric
	err   error
}

// Write implements prometheus.Metric.
func (m *evaluatedMetric) Write(out *dto.Metric) error {
	out.Label = m.value.Label
	out.Gauge = m.value.Gauge
	out.Counter = m.value.Counter
	return m.err
}
