package leader

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
)

// metrics are documented in docs/reference/metrics.md.
type metrics struct {
	polls    *prometheus.CounterVec
	wait     prometheus.Histogram
	aborted  prometheus.Counter
	commits  *prometheus.CounterVec
	rejected prometheus.Counter
	resets   prometheus.Counter
	nacks    prometheus.Counter
}

func newMetrics(r prometheus.Registerer) metrics {
	with := metric.With(r)
	return metrics{
		polls:    with.CounterVec("skein_consume_polls_total", "Polls by outcome: records, empty, unassigned, not-leader, superseded, draining, unregistered, cancelled, error.", "outcome"),
		wait:     with.Histogram("skein_consume_poll_wait_seconds", "Time that long polls waited for records.", []float64{.001, .005, .01, .05, .1, .5, 1, 5, 10, 30}),
		aborted:  with.Counter("skein_consume_answers_cut_total", "Poll responses aborted because the client disconnected or was too slow. Their records are redelivered."),
		commits:  with.CounterVec("skein_consume_commits_total", "Offset commits applied in memory, by source: poll, commit.", "by"),
		rejected: with.Counter("skein_consume_commits_refused_total", "Offset commits rejected because the consumer no longer held the partition."),
		resets:   with.Counter("skein_consume_resets_total", "Committed offsets that were reset because they were out of range."),
		nacks:    with.Counter("skein_nacks_total", "Records nacked by consumers."),
	}
}

func (m *metrics) committed(why offsets.Reason, done, rejected int) {
	by := "poll"
	if why == offsets.ByCommit {
		by = "commit"
	}
	m.commits.WithLabelValues(by).Add(float64(done))
	m.rejected.Add(float64(rejected))
}

// CountPoll records the outcome of a poll in the metrics.
func (dp *Dispatcher) CountPoll(o core.PollOutcome, waited time.Duration) {
	dp.metrics.polls.WithLabelValues(string(o)).Inc()
	if waited > 0 {
		dp.metrics.wait.Observe(waited.Seconds())
	}
}
