package redelivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A partition's leader moves a record to the dead-letter topic in three steps:
//
//  1. Flush the retry entry, so that any later leader derives the same idempotency key from it.
//  2. Write the dead letter under that key.
//  3. Settle the retry entry.
//
// After a failover between steps 2 and 3 the new leader repeats the write, and the key suppresses
// the duplicate. A letter that cannot be written is "stuck": it keeps its retry entry, is reported
// in the group's description and in metrics, and is tried again behind all others.

const (
	deadLetterWidth      = 8                      // slots for passes
	deadLetterSlotTime   = 500 * time.Millisecond // for which a pass holds its slot at most
	deadLetterTimeout    = 10 * time.Second       // for one write; a pass starts no write after this long
	deadLetterFailures   = 16                     // failed writes that end a pass
	deadLetterRetryDelay = 2 * time.Second        // between attempts to write a stuck letter
	deadLetterBusy       = 100 * time.Millisecond // until the next pass, when work is left over
)

// writeDeadLetters makes one bounded pass over the dead letters of w. It returns the delay until
// the next pass, or 0 if none is needed. Passes over the same w must not overlap.
func (s *Scheduler) writeDeadLetters(ctx context.Context, w offsets.GroupLog) (next time.Duration) {
	letters, undecided := s.cfg.Settings.PendingLetters(w)
	if undecided {
		return groupstate.SettingsRetryDelay
	}
	if len(letters) == 0 {
		return 0
	}
	if s.isCopy(w) {
		return deadLetterRetryDelay
	}
	release := s.awaitSlot(ctx)
	defer release()
	letters, undecided = s.cfg.Settings.PendingLetters(w) // the settings may have changed during the wait
	if undecided {
		return groupstate.SettingsRetryDelay
	}
	flushErr := s.cfg.Store.Write(ctx, w.Log, false)
	deadline, failures := s.cfg.Now().Add(deadLetterTimeout), 0
	for _, letter := range letters {
		switch now := s.cfg.Now(); {
		case ctx.Err() != nil, !s.cfg.Store.IsLed(w.Log), now.Sub(letter.LastAttempt) < deadLetterRetryDelay:
			return deadLetterRetryDelay
		case failures == deadLetterFailures && letter.Err != nil:
			return deadLetterRetryDelay
		case failures == deadLetterFailures, now.After(deadline):
			return deadLetterBusy
		}
		err := flushErr
		if err == nil {
			err = s.writeDeadLetter(ctx, w, letter.Retry)
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		w.MarkStuck(letter.Retry, s.cfg.Now(), err)
		if failures++; failures == 1 {
			s.cfg.Logger.Warn().Err(err).Str("group", w.Group).Stringer("topic", w.Log.Source.Topic).
				Int32("partition", int32(w.Log.Source.Partition)).Int64("offset", int64(letter.Offset)).
				Msg("failed to write dead letter; will retry")
		}
		next = deadLetterRetryDelay
	}
	return next
}

// awaitSlot admits passes in order of arrival, and returns at once if ctx ends. A pass that lasts gives up
// its slot and continues, so that letters which wait for a timeout do not stop those of other groups.
func (s *Scheduler) awaitSlot(ctx context.Context) (release func()) {
	select {
	case s.passSlots <- struct{}{}:
	case <-ctx.Done():
		return func() {}
	}
	timer := time.AfterFunc(deadLetterSlotTime, func() { <-s.passSlots })
	return func() {
		if timer.Stop() {
			<-s.passSlots
		}
	}
}

// isCopy reports whether an import still decides on the retries of w. The source of a link writes their
// dead letters, and one that was written here would take the name of its dead-letter topic (M16).
func (s *Scheduler) isCopy(w offsets.GroupLog) bool {
	t, _ := s.cfg.Cluster.Topics.ByID(w.Log.Source.Topic)
	stored, _ := w.Log.Get(w.Group)
	return t.Import.Closed() && !stored.IsConsumed()
}

// writeDeadLetter copies the record of r to its dead-letter topic and settles r.
func (s *Scheduler) writeDeadLetter(ctx context.Context, w offsets.GroupLog, r *offsets.Retry) error {
	t, ok := s.cfg.Cluster.Topics.ByID(w.Log.Source.Topic)
	if !ok || w.Log.Retry(w.Group, r.Offset) != r {
		return nil // the topic was deleted, or the entry changed since the pass began
	}
	if s.cfg.DeadLetters == nil {
		return fmt.Errorf("no dead-letter writer is configured: %w", topology.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, deadLetterTimeout)
	defer cancel()
	p := w.Log.Source.Partition
	record, err := s.cfg.Reader.CopyRecord(ctx, &t, p, r.Offset)
	if errors.Is(err, fetch.ErrNoRecord) {
		s.DropRetry(w.Log, w.Group, &t, r)
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s/%d at offset %d: %w", t.Name, p, r.Offset, err)
	}

	set, _ := s.cfg.Settings.Get(w.Group)
	letter := deadletter.Letter{
		Group: w.Group, Topic: &t, Partition: p, Offset: r.Offset, Record: &record,
		Deliveries: cmp.Or(r.Attempts, r.Deliveries), Reason: r.Reason, FailedAt: r.FailedAt, Failure: r.Failure,
	}
	if r.Deliveries < set.MaxDeliveries {
		letter.Reason = "retention expired before redelivery; last failure: " + cmp.Or(r.Reason, "no reason given")
	}
	target, err := letter.Write(ctx, s.cfg.DeadLetters, set.DeadLetterTopic)
	if err != nil {
		return err
	}
	if target != t.Name {
		s.written.Inc()
	}
	if target != set.DeadLetterTopic {
		s.cycles.Inc()
	}
	if w.Log.Retry(w.Group, r.Offset) == r {
		w.Log.CountDeadLetter(w.Group)
		s.cfg.Store.SettleRetry(w.Log, w.Group, r)
	}
	return nil
}

// BeforeRetain is called before retention moves the start of log, and returns how far it may move
// now. Records below start that await redelivery are dead-lettered first. Keeping them until they
// are redelivered instead would let an abandoned group disable retention.
//
// A stuck letter stops delaying retention after MaxRetentionHold, or at once if the disk is full,
// because only retention can free the space.
func (s *Scheduler) BeforeRetain(log topology.LogID, start topology.Offset) topology.Offset {
	t, ok := s.cfg.Cluster.Topics.ByID(log.Topic)
	if !ok || int(log.Partition) >= t.Partitions {
		return start
	}
	tp := s.cfg.Store.Topic(t)
	if _, err := s.cfg.Store.Load(tp, log.Partition); err != nil {
		s.cfg.Logger.Warn().Err(err).Msg("retention postponed: pending retries could not be loaded")
		return 0
	}
	l := tp.Lookup(log.Partition)
	if l == nil {
		return start
	}
	return s.cfg.Store.ExpireBelow(l, start, s.cfg.Now(), func(group string) bool {
		set, _ := s.cfg.Settings.Get(group)
		return set.MaxDeliveries != 0
	})
}
