package consuming

import (
	"context"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
)

// redelivery wakes polls when retries become due, and dead-letters the exhausted ones.
type redelivery struct {
	*env
	settings *settingsStore
	feeds    *feedIndex

	leadershipChanged chan struct{}
}

// retryBatchWindow batches notifications for retries that become due at about the same time.
const retryBatchWindow = 5 * time.Millisecond

// loadRetriesDelay postpones the background load after a leadership change, so that the partitions
// that members poll load first.
const loadRetriesDelay = 5 * time.Second

// run wakes polls when retries become due and starts dead-letter passes, until ctx ends.
func (rv *redelivery) run(ctx context.Context) {
	var (
		storing sync.WaitGroup
		passes  sync.Map // the RetryQueue with a dead-letter pass in progress
		slots   = make(chan struct{}, deadLetterWidth)
	)
	defer storing.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for soon := true; ; {
		select {
		case <-ctx.Done():
			return
		case <-rv.store.RetriesChanged():
			if !soon {
				soon = true
				timer.Reset(retryBatchWindow)
			}
			continue
		case <-timer.C:
		}
		soon = false
		now := rv.cfg.Now().UnixMilli()
		due, next := rv.store.TakeDue(now)
		for _, w := range due {
			rv.feeds.retriesDue(w)
			if _, running := passes.Load(w); running || len(slots) == cap(slots) {
				rv.store.Reschedule(w, now+deadLetterBusy.Milliseconds())
				continue
			}
			slots <- struct{}{}
			passes.Store(w, nil)
			storing.Go(func() {
				delay := rv.writeDeadLetters(ctx, w)
				passes.Delete(w)
				<-slots
				if delay > 0 {
					rv.store.Reschedule(w, rv.cfg.Now().Add(delay).UnixMilli())
				}
			})
		}
		timer.Reset(max(retryBatchWindow, time.Duration(min(next-now, int64(time.Hour/time.Millisecond)))*time.Millisecond))
	}
}

// loadRetries loads the retries of the partitions that this broker leads, until ctx ends, so that
// the dead letters of groups without members are also written.
func (rv *redelivery) loadRetries(ctx context.Context) {
	for wait.Sleep(ctx, loadRetriesDelay) {
		if err := rv.store.LoadRetries(ctx); err != nil && ctx.Err() == nil {
			rv.log.Warn().Err(err).Msg("failed to load pending retries; will retry")
			continue
		}
		select {
		case <-rv.leadershipChanged:
		case <-ctx.Done():
			return
		}
	}
}

// dropRetry forgets a retry whose record is gone.
func (rv *redelivery) dropRetry(l *offsets.Log, group string, t *topology.Topic, r *offsets.Retry) {
	rv.metrics.retryDropped()
	rv.log.Warn().Str("group", group).Str("topic", t.Name).Int32("partition", int32(l.Source.Partition)).Int64("offset", int64(r.Offset)).
		Msg("dropped pending retry: the record is no longer readable")
	if r.Offset >= rv.cfg.Logs.Info(l.Source).HighWatermark { // the log lost its tail, so the offset will be reused
		rv.store.SetRetry(l, group, r.Offset, nil)
		return
	}
	rv.store.SettleRetry(l, group, r)
}
