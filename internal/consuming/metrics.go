package consuming

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
)

// metrics are documented in docs/metrics.md. They also work with a nil Registerer.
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
	auto := promauto.With(r)
	counter := func(name, help string) prometheus.Counter {
		return auto.NewCounter(prometheus.CounterOpts{Namespace: "skein", Subsystem: "consume", Name: name, Help: help})
	}
	vector := func(name, help string, labels ...string) *prometheus.CounterVec {
		return auto.NewCounterVec(prometheus.CounterOpts{Namespace: "skein", Subsystem: "consume", Name: name, Help: help}, labels)
	}
	gauge := func(name, help string, fn func() float64) {
		auto.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "skein", Subsystem: "consume", Name: name, Help: help}, fn)
	}
	m := &metrics{
		polls: vector("polls_total", "Polls by outcome: records, empty, unassigned, not-leader, superseded, draining, unregistered, cancelled, error.", "outcome"),
		wait: auto.NewHistogram(prometheus.HistogramOpts{
			Namespace: "skein", Subsystem: "consume", Name: "poll_wait_seconds", Help: "Time that long polls waited for records.",
			Buckets: []float64{.001, .005, .01, .05, .1, .5, 1, 5, 10, 30},
		}),
		aborted:    counter("answers_cut_total", "Poll responses aborted because the client disconnected or was too slow. Their records are redelivered."),
		commits:    vector("commits_total", "Offset commits applied in memory, by source: poll, commit.", "by"),
		rejected:   counter("commits_refused_total", "Offset commits rejected because the consumer no longer held the partition."),
		writes:     vector("position_writes_total", "Writes to offsets logs by result: ok, error. One write may hold the offsets of many groups.", "result"),
		snapshots:  counter("snapshots_total", "Snapshots written to compact offsets logs."),
		resets:     counter("resets_total", "Committed offsets that were reset because they were out of range."),
		rebalances: counter("rebalances_total", "Partition assignments recomputed after a membership change."),
		moved:      counter("moved_partitions_total", "Partitions moved between members by rebalances."),
	}
	plain := func(name, help string) prometheus.Counter {
		return auto.NewCounter(prometheus.CounterOpts{Namespace: "skein", Name: name, Help: help})
	}
	m.nacks = plain("nacks_total", "Records nacked by consumers.")
	m.timeouts = plain("delivery_timeouts_total", "Deliveries counted as failed because of a session timeout or consumer crash (countTimeouts).")
	gauge("groups", "Groups with live members.", func() float64 {
		groups, _ := s.members.counts()
		return float64(groups)
	})
	gauge("members", "Live consumer sessions.", func() float64 {
		_, sessions := s.members.counts()
		return float64(sessions)
	})
	gauge("waiting_polls", "Polls that are waiting for records.", func() float64 {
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
