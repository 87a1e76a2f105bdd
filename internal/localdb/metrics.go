package localdb

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
)

// metrics of the database. With a nil Registerer they are counted and never shown.
type metrics struct {
	to          prometheus.Registerer
	shown       []prometheus.Collector
	updates     *prometheus.CounterVec
	failures    prometheus.Counter
	seconds     *prometheus.HistogramVec
	syncs       prometheus.Histogram
	compactions prometheus.Histogram
}

func newMetrics(to prometheus.Registerer) *metrics {
	buckets := prometheus.ExponentialBuckets(20e-6, 4, 9) // 20 us to 1.3 s
	with := metric.With(nil)                              // see register
	return &metrics{
		to:          to,
		updates:     with.CounterVec("skein_localdb_updates_total", "Local database updates, by whether they were synced.", "sync"),
		failures:    with.Counter("skein_localdb_update_failures_total", "Rejected or failed local database updates."),
		seconds:     with.HistogramVec("skein_localdb_update_seconds", "Duration of a local database update.", buckets, "sync"),
		syncs:       with.Histogram("skein_localdb_sync_seconds", "Duration of a local database sync.", buckets),
		compactions: with.Histogram("skein_localdb_compaction_seconds", "Duration of a local database compaction.", prometheus.ExponentialBuckets(0.01, 4, 6)),
	}
}

// register shows the metrics, together with sizes read from db when asked for.
func (m *metrics) register(db *DB) {
	if m.to == nil {
		return
	}
	all := []prometheus.Collector{
		m.updates, m.failures, m.seconds, m.syncs, m.compactions,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "skein_localdb_bytes", Help: "Total size of the local database's tables.",
		}, func() float64 { bytes, _ := db.tables(); return float64(bytes) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "skein_localdb_tables", Help: "Number of tables in the local database.",
		}, func() float64 { _, count := db.tables(); return float64(count) }),
	}
	for _, c := range all {
		if m.to.Register(c) == nil { // a second database in one process keeps its figures to itself
			m.shown = append(m.shown, c)
		}
	}
}

func (m *metrics) unregister() {
	for _, c := range m.shown {
		m.to.Unregister(c)
	}
}

func (m *metrics) updated(sync bool, took time.Duration, err error) {
	label := strconv.FormatBool(sync)
	m.updates.WithLabelValues(label).Inc()
	m.seconds.WithLabelValues(label).Observe(took.Seconds())
	if err != nil {
		m.failures.Inc()
	}
}

// tables is the size and number of the tables, 0 once closed.
func (db *DB) tables() (bytes int64, count int) {
	if db.enter() != nil {
		return 0, 0
	}
	defer db.leave()
	for _, t := range db.badger.Tables() {
		bytes += int64(t.OnDiskSize)
		count++
	}
	return bytes, count
}
