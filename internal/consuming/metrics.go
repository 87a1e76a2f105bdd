package consuming

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
)

// metrics are documented in docs/reference/metrics.md. They also work with a nil Registerer.
type metrics struct {
	polls      *prometheus.CounterVec
	wait       prometheus.Histogram
	aborted    prometheus.Counter
	commits    *prometheus.CounterVec
	rejected   prometheus.Counter
	writes     *prometheus.CounterVec
	snapshots  prometheus.Counter
	resets     prometheus.Counter
	rebalances prometheus.Counter
	moved      prometheus.Counter
	nacks      prometheus.Counter
	timeouts   prometheus.Counter
}

func newMetrics(r prometheus.Registerer, s *Service) *metrics {
	with := metric.With(r)
	m := &metrics{
		polls:      with.CounterVec("skein_consume_polls_total", "Polls by outcome: records, empty, unassigned, not-leader, superseded, draining, unregistered, cancelled, error.", "outcome"),
		wait:       with.Histogram("skein_consume_poll_wait_seconds", "Time that long polls waited for records.", []float64{.001, .005, .01, .05, .1, .5, 1, 5, 10, 30}),
		aborted:    with.Counter("skein_consume_answers_cut_total", "Poll responses aborted because the client disconnected or was too slow. Their records are redelivered."),
		commits:    with.CounterVec("skein_consume_commits_total", "Offset commits applied in memory, by source: poll, commit.", "by"),
		rejected:   with.Counter("skein_consume_commits_refused_total", "Offset commits rejected because the consumer no longer held the partition."),
		writes:     with.CounterVec("skein_consume_position_writes_total", "Writes to offsets logs by result: ok, error. One write may hold the offsets of many groups.", "result"),
		snapshots:  with.Counter("skein_consume_snapshots_total", "Snapshots written to compact offsets logs."),
		resets:     with.Counter("skein_consume_resets_total", "Committed offsets that were reset because they were out of range."),
		rebalances: with.Counter("skein_consume_rebalances_total", "Partition assignments recomputed after a membership change."),
		moved:      with.Counter("skein_consume_moved_partitions_total", "Partitions moved between members by rebalances."),
	}
	m.nacks = with.Counter("skein_nacks_total", "Records nacked by consumers.")
	m.timeouts = with.Counter("skein_delivery_timeouts_total", "Deliveries counted as failed because of a session timeout or consumer crash (countTimeouts).")
	with.GaugeFunc("skein_consume_groups", "Groups with live members.", func() float64 {
		groups, _ := s.members.counts()
		return float64(groups)
	})
	with.GaugeFunc("skein_consume_members", "Live consumer sessions.", func() float64 {
		_, sessions := s.members.counts()
		return float64(sessions)
	})
	with.GaugeFunc("skein_consume_waiting_polls", "Polls that are waiting for records.", func() float64 {
		n := int32(0)
		for _, g := range s.members.liveGroups() {
			n += g.waiting.Load()
		}
		return float64(n)
	})
	return m
}

func (m *metrics) polled(o core.PollOutcome, waited time.Duration) {
	m.polls.WithLabelValues(string(o)).Inc()
	if waited > 0 {
		m.wait.Observe(waited.Seconds())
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

func (m *metrics) offsetWrite(err error) {
	if err != nil {
		m.writes.WithLabelValues("error").Inc()
		return
	}
	m.writes.WithLabelValues("ok").Inc()
}

func (m *metrics) reassigned(moved int) {
	m.rebalances.Inc()
	m.moved.Add(float64(moved))
}
