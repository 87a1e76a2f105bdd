package replication

import (
	"errors"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

type metrics struct {
	commitSeconds prometheus.Histogram
	batches       *prometheus.CounterVec
	catchUp       prometheus.Counter
	copied        prometheus.Counter
	truncated     prometheus.Counter
	repairedBytes prometheus.Counter
	lost          prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	with := metric.With(reg)
	return &metrics{
		commitSeconds: with.Histogram("skein_replication_round_seconds", "Time from assigning offsets to a group commit until the outcome of its last record batch.", prometheus.ExponentialBuckets(100e-6, 2.5, 12)),
		batches:       with.CounterVec("skein_replication_chunks_total", "Record batches appended as leader, by outcome.", "outcome"),
		catchUp:       with.Counter("skein_replication_catch_up_bytes_total", "Bytes read from the local disk for lagging followers."),
		copied:        with.Counter("skein_replication_copied_bytes_total", "Bytes fetched from another replica before a sealed range could reopen."),
		truncated:     with.Counter("skein_replication_cut_records_total", "Unacknowledged records truncated because they were beyond the decided end of a generation."),
		repairedBytes: with.Counter("skein_repair_bytes_total", "Bytes of missing record batches fetched from other replicas."),
		lost:          with.Counter("skein_repair_lost_records_total", "Committed records that no broker has any more."),
	}
}

// appended counts the results of a group commit.
func (m *metrics) appended(batches []*data.Append, began time.Time) {
	m.commitSeconds.Observe(time.Since(began).Seconds())
	written := 0
	for _, a := range batches {
		switch {
		case a.Err == nil:
			written++
		case errors.Is(a.Err, topology.ErrOutcomeUnknown):
			m.batches.WithLabelValues("unknown").Inc()
		case errors.Is(a.Err, topology.ErrGenerationClosed):
			m.batches.WithLabelValues("closed").Inc()
		default:
			m.batches.WithLabelValues("not written").Inc()
		}
	}
	if written > 0 {
		m.batches.WithLabelValues("written").Add(float64(written))
	}
}

var (
	descRanges  = prometheus.NewDesc("skein_replication_ranges", "Open generations in which this broker is a replica.", []string{"role"}, nil)
	descSealed  = prometheus.NewDesc("skein_replication_sealed_ranges", "Generations on this broker that are sealed but not yet closed.", nil, nil)
	descPending = prometheus.NewDesc("skein_replication_pending_bytes", "Bytes of record batches waiting for a quorum.", nil, nil)
	descOut     = prometheus.NewDesc("skein_replication_out_of_step_followers", "Lagging or disconnected followers of the ranges that this broker leads.", nil, nil)
	descLag     = prometheus.NewDesc("skein_replication_lag_records", "Records not yet acknowledged by the slowest follower, over the ranges that this broker leads.", nil, nil)
	descMissing = prometheus.NewDesc("skein_repair_missing_records", "Committed records that are missing locally and may exist on other brokers; NaN until the logs are checked.", nil, nil)

	descMissingBytes = prometheus.NewDesc("skein_repair_missing_bytes", "Estimated bytes that repair has yet to fetch; NaN if unknown.", nil, nil)
	descRemaining    = prometheus.NewDesc("skein_repair_remaining_seconds", "Estimated time until repair finishes at its recent speed; NaN if unknown.", nil, nil)
	descRateLimit    = prometheus.NewDesc("skein_repair_rate_limit_bytes", "Bytes per second that repair may fetch now.", nil, nil)
	descNoSpace      = prometheus.NewDesc("skein_repair_waiting_for_space", "1 while repair is paused to leave disk space for producers.", nil, nil)
)

// rangeCollector derives metrics from Status.
type rangeCollector struct{ r *Runner }

// Describe implements prometheus.Collector. It must not collect, because New calls it before the
// functions in Config are usable.
func (c *rangeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{
		descRanges, descSealed, descPending, descOut, descLag,
		descMissing, descMissingBytes, descRemaining, descRateLimit, descNoSpace,
	} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector.
func (c *rangeCollector) Collect(ch chan<- prometheus.Metric) {
	roles := map[string]int{"leader": 0, "follower": 0}
	var sealed, out int
	var pending, lag int64
	for _, s := range c.r.Status() {
		roles[s.Role]++
		if s.Sealed {
			sealed++
		}
		pending += s.Pending
		for _, f := range s.Followers {
			lag = max(lag, f.Lag)
			if !f.InSync || !f.KeepsUp {
				out++
			}
		}
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	for _, role := range []string{"leader", "follower"} {
		gauge(descRanges, float64(roles[role]), role)
	}
	gauge(descSealed, float64(sealed))
	gauge(descPending, float64(pending))
	gauge(descOut, float64(out))
	gauge(descLag, float64(lag))

	repair := c.r.RepairStatus()
	missing := float64(repair.MissingRecords)
	if repair.Incomplete && missing == 0 {
		missing = math.NaN()
	}
	gauge(descMissing, missing)
	gauge(descMissingBytes, knownOrNaN(repair.MissingBytes))
	gauge(descRemaining, knownOrNaN(repair.SecondsLeft))
	gauge(descRateLimit, float64(repair.RateLimit))
	gauge(descNoSpace, metric.Of(repair.Waits == topology.RepairWaitsForSpace))
}

func knownOrNaN(n int64) float64 {
	if n < 0 {
		return math.NaN()
	}
	return float64(n)
}
