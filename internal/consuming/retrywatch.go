package consuming

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// retryGather batches notifications for retries that become due at about the same time.
const retryGather = 5 * time.Millisecond

// waitingRetries are the retries of one group on one partition.
type waitingRetries struct {
	log   *positionLog
	group string
}

// takeDue lists those that nobody was told of and that are due at now, and when the next ones are.
func (s *positions) takeDue(now int64) (due []waitingRetries, next int64) {
	s.mu.Lock()
	logs := make([]*positionLog, 0, len(s.retrying))
	for l := range s.retrying {
		logs = append(logs, l)
	}
	s.mu.Unlock()
	next = noRetry
	for _, l := range logs {
		l.mu.Lock()
		for group, rs := range l.retries {
			if rs.next <= now {
				rs.told(now)
				due = append(due, waitingRetries{l, group})
			}
			next = min(next, rs.next)
		}
		empty := len(l.retries) == 0 || l.retired != nil
		l.mu.Unlock()
		if empty {
			s.unwatch(l)
		}
	}
	return due, next
}

// unwatch forgets l unless it has retries by now.
func (s *positions) unwatch(l *positionLog) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.retries) == 0 || l.retired != nil {
		delete(s.retrying, l)
	}
}

// lookAgain has all retries looked at that are due, though those who deliver were told of them.
func (s *positions) lookAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.retrying {
		l.mu.Lock()
		for _, rs := range l.retries {
			rs.next = 0
		}
		l.mu.Unlock()
		s.watch(l)
	}
}

// again has the retries of group on l looked at when it is at.
func (s *positions) again(w waitingRetries, at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.log.mu.Lock()
	rs := w.log.retries[w.group]
	if rs != nil {
		rs.next = min(rs.next, at)
	}
	gone := w.log.retired != nil
	w.log.mu.Unlock()
	if rs != nil && !gone {
		s.watch(w.log)
	}
}

// watchRetries wakes polls when retries become due and starts dead-letter passes, until ctx ends.
func (s *Service) watchRetries(ctx context.Context) {
	var (
		storing sync.WaitGroup
		passes  sync.Map // the waitingRetries with a dead-letter pass in progress
		slots   = make(chan struct{}, deadLetterWidth)
	)
	defer storing.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for soon := true; ; {
		select {
		case <-ctx.Done():
			return
		case <-s.positions.retryKick:
			if !soon {
				soon = true
				timer.Reset(retryGather)
			}
			continue
		case <-timer.C:
		}
		soon = false
		now := s.cfg.Now().UnixMilli()
		due, next := s.positions.takeDue(now)
		for _, w := range due {
			s.tellDue(w)
			if _, running := passes.Load(w); running || len(slots) == cap(slots) {
				s.positions.again(w, now+deadLetterBusy.Milliseconds())
				continue
			}
			slots <- struct{}{}
			passes.Store(w, nil)
			storing.Go(func() {
				delay := s.writeDeadLetters(ctx, w)
				passes.Delete(w)
				<-slots
				if delay > 0 {
					s.positions.again(w, s.cfg.Now().Add(delay).UnixMilli())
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
		find := s.keptViews
		if s.cfg.Cluster != nil {
			find = func(ctx context.Context) error { return s.coverLed(ctx, true) }
		}
		if err := find(ctx); err != nil && ctx.Err() == nil {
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

// keptViews loads the positions that the local database has retries beside, or does not know.
func (s *Service) keptViews(ctx context.Context) error {
	if err := s.recoverViews(ctx); err != nil {
		return err
	}
	logs := map[topology.LogID]struct{}{}
	err := s.cfg.KV.Scan([]byte(keptPrefix), func(key, _ []byte) error {
		if log, k, ok := parseViewKey(key); ok && !isGroupKey(k) {
			logs[log] = struct{}{}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list retries: %w", err)
	}
	for log := range logs {
		t, ok := s.cfg.Topics.ByID(log.Topic)
		if !ok || int(log.Partition) >= t.Partitions || ctx.Err() != nil {
			continue
		}
		if _, err := s.positions.ensure(s.positions.of(t), log.Partition); err != nil {
			return err
		}
	}
	return nil
}

// tellDue lets those who consume the partition look.
func (s *Service) tellDue(w waitingRetries) {
	for _, f := range s.feeds.of(w.log.of.Topic) {
		if f.sub.group.name == w.group {
			f.advanced(w.log.of.Partition)
		}
	}
}

// errNoRecord means that a record is lost for good: the log begins behind it, it is damaged everywhere, or was never there.
var errNoRecord = topology.ErrGone

// recordAt reads one record, and the generation that it is of. It holds until work is used again.
func (s *Service) recordAt(ctx context.Context, t *topology.Topic, p topology.Partition, at topology.Offset, work *scratch) (*recordbatch.Record, topology.Version, error) {
	chunk, err := s.chunkAt(ctx, t, p, at, work)
	if err != nil {
		return nil, 0, err
	}
	records, err := work.decode(&chunk)
	if errors.Is(err, errNoMemory) {
		return nil, 0, err
	}
	if err != nil { // its checksum holds, so it was stored like this
		return nil, 0, errNoRecord
	}
	for i := range records {
		if records[i].Offset == at {
			return &records[i], chunk.Header.Version, nil
		}
	}
	return nil, 0, errNoRecord
}

// dropRetry forgets a retry whose record is gone.
func (s *Service) dropRetry(l *positionLog, group string, t *topology.Topic, r *retry) {
	s.metrics.retryDropped()
	s.log.Warn().Str("group", group).Str("topic", t.Name).Int32("partition", int32(l.of.Partition)).Int64("offset", int64(r.offset)).
		Msg("dropped pending retry: the record is no longer readable")
	if r.offset >= s.cfg.Logs.Info(l.of).HighWatermark { // the log has lost its end: what comes there is another record
		s.positions.setRetry(l, group, r.offset, nil)
		return
	}
	s.settleRetry(l, group, r)
}

// settleRetry ends r: nothing waits any more. Where the group has not passed its offset yet, it stays to be read past.
func (s *Service) settleRetry(l *positionLog, group string, r *retry) {
	if p, ok := l.position(group); ok && r.offset < p.offset {
		s.positions.setRetry(l, group, r.offset, nil)
		return
	}
	done := *r
	done.done, done.reason = true, ""
	s.positions.setRetry(l, group, r.offset, &done)
}
