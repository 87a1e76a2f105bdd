package fair

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// RegisterMetrics exports the metrics of a pool whose owner keeps the counts, and returns the
// counter of its rejections. r may be nil.
func RegisterMetrics(r prometheus.Registerer, name string, limit int64, used func() int64) prometheus.Counter {
	rejections := newRejections(name)
	register(r, name, limit, used, rejections)
	return rejections
}

func newRejections(name string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{
		Name: "skein_pool_rejections_total", ConstLabels: prometheus.Labels{"pool": name},
		Help: "Requests that were rejected or cut short because their principal had used its share of a pool.",
	})
}

func register(r prometheus.Registerer, name string, limit int64, used func() int64, rejections prometheus.Counter) {
	if r == nil {
		return
	}
	with, labels := promauto.With(r), prometheus.Labels{"pool": name}
	with.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "skein_pool_used", ConstLabels: labels,
		Help: "Usage of a pool that principals share, in the pool's unit.",
	}, func() float64 { return float64(used()) })
	with.NewGauge(prometheus.GaugeOpts{
		Name: "skein_pool_limit", ConstLabels: labels,
		Help: "The most that one principal may use of a pool. Another quarter is reserved for lighter principals.",
	}).Set(float64(limit))
	r.MustRegister(rejections)
}
