// Package redelivery acts on the pending retries of native consumer groups, which package offsets
// stores. It reports the retries that become due, and dead-letters those that have reached their
// group's delivery limit or that retention is about to delete.
package redelivery

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Config configures a Scheduler. All fields but DeadLetters, Logger and Registerer are required.
type Config struct {
	Cluster     *clusterview.View
	Store       *offsets.Store
	Reader      *fetch.Reader
	Settings    *groupstate.Settings
	DeadLetters deadletter.Writer      // if nil, dead letters stay pending
	OnDue       func(offsets.GroupLog) // wakes the consumers of a queue that has due retries

	Now        func() time.Time
	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Scheduler wakes polls when retries become due, and dead-letters the exhausted ones. It is safe for
// concurrent use.
type Scheduler struct {
	cfg               Config
	leadershipChanged chan struct{}
	passSlots         chan struct{} // a semaphore; see awaitSlot

	written, cycles, dropped prometheus.Counter // documented in docs/reference/metrics.md
}

// New returns a Scheduler. It starts no goroutines.
func New(cfg Config) *Scheduler {
	with := metric.With(cfg.Registerer)
	with.GaugeFunc("skein_group_retries", "Records awaiting redelivery on the partitions that this broker leads.", func() float64 { return float64(cfg.Store.PendingRetries()) })
	with.GaugeFunc("skein_dead_letters_stuck", "Dead letters whose last write attempt failed, on the partitions that this broker leads.", func() float64 { return float64(cfg.Store.StuckLetters()) })
	return &Scheduler{
		cfg: cfg, leadershipChanged: make(chan struct{}, 1), passSlots: make(chan struct{}, deadLetterWidth),
		written: with.Counter("skein_dead_letters_total", "Records written to dead-letter topics."),
		cycles:  with.Counter("skein_dead_letter_cycles_total", "Dead letters diverted to the topic dlq-cycles because they would have returned to a topic they came from."),
		dropped: with.Counter("skein_retries_dropped_total", "Pending retries dropped because the record was removed, is damaged, or cannot be represented in the poll's encoding."),
	}
}

// LeadershipChanged schedules loading the retries of newly led partitions. It does not block.
func (s *Scheduler) LeadershipChanged() {
	wait.Signal(s.leadershipChanged)
}

// retryBatchWindow batches notifications for retries that become due at about the same time.
const retryBatchWindow = 5 * time.Millisecond

// loadRetriesDelay postpones the background load after a leadership change, so that the partitions
// that members poll load first.
const loadRetriesDelay = 5 * time.Second

// Run wakes polls when retries become due and starts dead-letter passes, until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	var (
		running sync.WaitGroup
		passes  sync.Map // the GroupLog with a dead-letter pass in progress
	)
	defer running.Wait()
	running.Go(func() { s.loadRetries(ctx) })
	timer := time.NewTimer(0)
	defer timer.Stop()
	for soon := true; ; {
		select {
		case <-ctx.Done():
			return
		case <-s.cfg.Store.RetriesChanged():
			if !soon {
				soon = true
				timer.Reset(retryBatchWindow)
			}
			continue
		case <-timer.C:
		}
		soon = false
		now := s.cfg.Now().UnixMilli()
		due, next := s.cfg.Store.TakeDue(now)
		for _, w := range due {
			s.cfg.OnDue(w)
			if _, busy := passes.LoadOrStore(w, nil); busy {
				s.cfg.Store.Reschedule(w, now+deadLetterBusy.Milliseconds())
				continue
			}
			running.Go(func() {
				delay := s.writeDeadLetters(ctx, w)
				passes.Delete(w)
				if delay > 0 {
					s.cfg.Store.Reschedule(w, s.cfg.Now().Add(delay).UnixMilli())
				}
			})
		}
		timer.Reset(max(retryBatchWindow, time.Duration(min(next-now, int64(time.Hour/time.Millisecond)))*time.Millisecond))
	}
}

// loadRetries loads the retries of the partitions that this broker leads, until ctx ends, so that
// the dead letters of groups without members are also written.
func (s *Scheduler) loadRetries(ctx context.Context) {
	for wait.Sleep(ctx, loadRetriesDelay) {
		if err := s.cfg.Store.LoadAll(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn().Err(err).Msg("failed to load pending retries; will retry")
			continue
		}
		select {
		case <-s.leadershipChanged:
		case <-ctx.Done():
			return
		}
	}
}

// DropRetry forgets a retry whose record is gone.
func (s *Scheduler) DropRetry(l *offsets.Log, group string, t *topology.Topic, r *offsets.Retry) {
	s.dropped.Inc()
	s.cfg.Logger.Warn().Str("group", group).Str("topic", t.Name).Int32("partition", int32(l.Source.Partition)).Int64("offset", int64(r.Offset)).
		Msg("dropped pending retry: the record is no longer readable")
	if r.Offset >= s.cfg.Cluster.Logs.Info(l.Source).HighWatermark { // the log lost its tail, so the offset will be reused
		s.cfg.Store.SetRetry(l, group, r.Offset, nil)
		return
	}
	s.cfg.Store.SettleRetry(l, group, r)
}
