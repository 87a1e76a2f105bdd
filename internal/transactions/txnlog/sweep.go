package txnlog

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

const (
	sweepInterval = 30 * time.Second
	// overdueAge is the age from which the leader asks the coordinator about a transaction. It only
	// limits the number of calls.
	overdueAge = time.Minute
)

// Run sweeps the logs until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	defer s.jobs.stop()
	for wait.Sleep(ctx, sweepInterval) {
		logs := s.all()
		for _, l := range logs {
			s.tidy(l)
		}
		round, cancel := context.WithTimeout(ctx, sweepInterval) // a coordinator may be unreachable
		for _, l := range logs {
			s.abortAbandoned(round, l, time.Now().Add(-overdueAge).UnixMilli())
		}
		cancel()
	}
	return nil
}

// tidy drops l if its generation or its topic has ended, and otherwise starts a checkpoint that is due.
func (s *Service) tidy(l *ledLog) {
	if _, open := s.cfg.Store.Begin(l.id, l.token, l.gen); !open || s.cfg.Topics.IsDeleted(l.id.Topic) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.logs[l.id] == l {
			delete(s.logs, l.id)
		}
		l.close()
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unsaved >= idleCheckpointBytes {
		s.startJob(l, s.checkpoint)
	}
}

// abortAbandoned aborts the transactions for which no marker will come (X8). That happens only if
// the coordinator's log or this one has lost records. It skips those that began here after a time in ms.
func (s *Service) abortAbandoned(ctx context.Context, l *ledLog, before int64) {
	var overdue []core.TxnMarker
	l.mu.Lock()
	if l.gate != nil && !l.closed {
		overdue = l.gate.Overdue(before)
	}
	l.mu.Unlock()
	for _, m := range overdue {
		unfinished, err := s.cfg.Registry().Unfinished(ctx, m.ProducerID, l.id)
		if err != nil || !txnstate.IsAbandoned(m, unfinished) {
			continue
		}
		w := &Write{Log: l.id, Token: l.token, Generation: l.gen, log: l}
		w.Admit = l.locked(func() error { return l.gate.AdmitAbandoned(m) })
		if s.appendMarkers(ctx, m, []*Write{w}); w.Err == nil {
			s.abandoned.Inc()
			s.cfg.Logger.Warn().Stringer("log", l.id).Int64("producerId", m.ProducerID).Msg("aborted a transaction that its coordinator does not know")
		}
	}
}

func (s *Service) registerMetrics() {
	s.pool.Register(s.cfg.Registerer)
	with := metric.With(s.cfg.Registerer)
	s.abandoned = with.Counter("skein_partition_transactions_abandoned_total", "Transactions that a partition leader aborted because their coordinator did not know them.")
	with.GaugeFunc("skein_partition_transactions_open", "Open transactions in the partitions that this broker leads and has served, counted per partition.", func() float64 { n, _ := s.census(); return float64(n) })
	with.GaugeFunc("skein_partition_transaction_oldest_seconds", "Age of the oldest transaction that holds back committed reads in those partitions, or 0.", func() float64 { _, age := s.census(); return age.Seconds() })
}

func (s *Service) census() (n int, oldest time.Duration) {
	for _, l := range s.all() {
		if open, _ := s.openIn(l); len(open) > 0 { // a log that is led elsewhere counts there
			n, oldest = n+len(open), max(oldest, time.Since(time.UnixMilli(open[0].Time)))
		}
	}
	return n, oldest
}
