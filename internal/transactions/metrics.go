package transactions

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

// observer implements txnmachine.Observer for all shards of a broker.
type observer struct {
	decided    *prometheus.CounterVec
	unfinished prometheus.Gauge
	rejections prometheus.Counter
	log        zerolog.Logger
}

func newObserver(cfg *Config, shardBytes int64, shards []*shard) *observer {
	with := metric.With(cfg.Registerer)
	o := &observer{
		decided:    with.CounterVec("skein_kafka_transactions_total", "Kafka transactions that this broker decided, by outcome: committed, aborted, timed_out, or fenced by a successor or an operator.", "outcome"),
		unfinished: with.Gauge("skein_kafka_transactions_unfinished", "Kafka transactions that this broker coordinates, and that are open or still writing their markers."),
		rejections: fair.RegisterMetrics(cfg.Registerer, "transaction_bytes", shardBytes, func() (fullest int64) {
			for _, s := range shards {
				fullest = max(fullest, s.Bytes())
			}
			return fullest
		}),
		log: cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Minute}),
	}
	for _, outcome := range []txnmachine.Outcome{txnmachine.Committed, txnmachine.Aborted, txnmachine.TimedOut, txnmachine.Fenced} {
		o.decided.WithLabelValues(string(outcome))
	}
	return o
}

func (o *observer) Decided(id string, outcome txnmachine.Outcome) {
	o.decided.WithLabelValues(string(outcome)).Inc()
	if outcome == txnmachine.TimedOut {
		o.log.Info().Str("transactionalId", id[:min(len(id), 256)]).Msg("aborted a transaction that timed out")
	}
}

func (o *observer) Unfinished(delta int) { o.unfinished.Add(float64(delta)) }

func (o *observer) Rejected(owner string) {
	o.rejections.Inc()
	o.log.Warn().Str("principal", owner).
		Msg("transaction memory is full; rejecting new state. Reuse transactional ids, or raise transaction-memory")
}
