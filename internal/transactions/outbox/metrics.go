package outbox

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

type metrics struct {
	requests               *prometheus.CounterVec
	blind                  prometheus.Counter
	pending, oldest, holds prometheus.Gauge
}

func newMetrics(r prometheus.Registerer) *metrics {
	with := metric.With(r)
	m := &metrics{
		requests: with.CounterVec("skein_http_transactions_total", "Well-formed and authorized HTTP transactions that this broker received, by outcome: committed, pending, duplicate, rejected or unknown.", "outcome"),
		blind:    with.Counter("skein_http_transactions_unverified_writes_total", "Searches for an earlier write of an HTTP transaction that met removed records. Each may have caused a duplicate."),
		pending:  with.Gauge("skein_http_transactions_pending", "HTTP transactions that this broker coordinates and that are decided but not complete."),
		oldest:   with.Gauge("skein_http_transactions_oldest_pending_seconds", "Time since the oldest of the pending HTTP transactions was decided, or 0."),
		holds:    with.Gauge("skein_http_transactions_held_partitions", "Pairs of a group and a partition led here whose delivery waits for an HTTP transaction."),
	}
	for _, outcome := range []string{"committed", "pending", "duplicate", "rejected", "unknown"} {
		m.requests.WithLabelValues(outcome)
	}
	return m
}

func (m *metrics) count(result core.OutboxResult, err error) {
	outcome := "committed"
	switch {
	case isUnknown(err):
		outcome = "unknown"
	case err != nil:
		outcome = "rejected"
	case result.Duplicate:
		outcome = "duplicate"
	case result.Pending:
		outcome = "pending"
	}
	m.requests.WithLabelValues(outcome).Inc()
}

// measure updates the gauges of pending transactions. They keep their values while a loaded machine
// lacks its lease.
func (s *Service) measure(ctx context.Context) {
	pending, age := 0, time.Duration(0)
	for _, shard := range s.driver.Shards() {
		if shard.Bytes() == 0 {
			continue
		}
		err := shard.With(ctx, func(m *redo.Machine) {
			if n, oldest := m.Pending(); n > 0 {
				pending, age = pending+n, max(age, time.Since(oldest))
			}
		})
		if err != nil {
			return
		}
	}
	s.metrics.pending.Set(float64(pending))
	s.metrics.oldest.Set(age.Seconds())
}
