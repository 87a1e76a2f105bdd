package topics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct{ changes *prometheus.CounterVec }

func newMetrics(reg prometheus.Registerer, count, tombstones *atomic.Int64) metrics {
	if reg == nil {
		return metrics{}
	}
	m := metrics{changes: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "skein_topic_changes_total",
		Help: "Topics created, changed and deleted through this broker.",
	}, []string{"change"})}
	reg.MustRegister(m.changes, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "skein_topics",
		Help: "Number of topics, excluding internal topics.",
	}, func() float64 { return float64(count.Load()) }), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "skein_topic_tombstones",
		Help: "Number of deleted topics that this broker remembers.",
	}, func() float64 { return float64(tombstones.Load()) }))
	return m
}

func (m metrics) changed(what string) {
	if m.changes != nil {
		m.changes.WithLabelValues(what).Inc()
	}
}
