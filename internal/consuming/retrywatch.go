package consuming

import (
	"context"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/topology"
)

// retryGather batches notifications for retries that become due at about the same time.
const retryGather = 5 * time.Millisecond

// watchRetries wakes polls when retries become due and starts dead-letter passes, until ctx ends.
func (s *Service) watchRetries(ctx context.Context) {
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
		case <-s.positions.RetriesChanged():
			if !soon {
				soon = true
				timer.Reset(retryGather)
			}
			continue
		case <-timer.C:
		}
		soon = false
		now := s.cfg.Now().UnixMilli()
		due, next := s.positions.TakeDue(now)
		for _, w := range due {
			s.tellDue(w)
			if _, running := passes.Load(w); running || len(slots) == cap(slots) {
				s.positions.Reschedule(w, now+deadLetterBusy.Milliseconds())
				continue
			}
			slots <- struct{}{}
			passes.Store(w, nil)
			storing.Go(func() {
				delay := s.writeDeadLetters(ctx, w)
				passes.Delete(w)
				<-slots
				if delay > 0 {
					s.positions.Reschedule(w, s.cfg.Now().Add(delay).UnixMilli())
				}
			})
		}
		timer.Reset(max(retryGather, time.Duration(min(next-now, int64(time.Hour/time.Millisecond)))*time.Millisecond))
	}
}

// findPause is how long after a change of leaders retries are looked for that no member has asked for: what members poll is loaded
// before.
const findPause = 5 * time.Second

// findRetries loads the retries of the partitions that this broker leads, until ctx ends, so that
// the dead letters of groups without members are also written.
func (s *Service) findRetries(ctx context.Context) {
	for pause(ctx, findPause) {
		if err := s.positions.LoadRetries(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msg("failed to load pending retries; will retry")
			continue
		}
		select {
		case <-s.ledChanged:
		case <-ctx.Done():
			return
		}
	}
}

// tellDue lets those who consume the partition look.
func (s *Service) tellDue(w offsets.RetryQueue) {
	for _, f := range s.feeds.of(w.Log.Source.Topic) {
		if f.sub.group.name == w.Group {
			f.advanced(w.Log.Source.Partition)
		}
	}
}

// dropRetry forgets a retry whose record is gone.
func (s *Service) dropRetry(l *offsets.Log, group string, t *topology.Topic, r *offsets.Retry) {
	s.metrics.retryDropped()
	s.log.Warn().Str("group", group).Str("topic", t.Name).Int32("partition", int32(l.Source.Partition)).Int64("offset", int64(r.Offset)).
		Msg("dropped pending retry: the record is no longer readable")
	if r.Offset >= s.cfg.Logs.Info(l.Source).HighWatermark { // the log has lost its end: what comes there is another record
		s.positions.SetRetry(l, group, r.Offset, nil)
		return
	}
	s.positions.SettleRetry(l, group, r)
}
