package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Set applies c in memory and queues it for the next flush. Partition p must be loaded.
func (s *Store) Set(tp *Topic, p topology.Partition, group string, c Change) *Log {
	l := tp.Partition(p)
	if !c.Deleted && c.Settings == nil {
		info := s.cfg.Logs.Info(l.Source)
		c.End = info.HighWatermark
		c.Overrun = l.takeMissed(group, l.overrunAt(group, c.Entry, info.Start))
		c.Reservation = s.reservationFor(l, group, c.Entry, info.Start)
	}
	l.set(group, c)
	s.markDirty(l)
	return l
}

// markDirty queues l for FlushDirty.
func (s *Store) markDirty(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirty[l] = struct{}{}
	wait.Signal(s.kick)
}

// Dirty is signaled when there are changes for FlushDirty.
func (s *Store) Dirty() <-chan struct{} { return s.kick }

// flushWidth limits concurrent writes to offsets logs. They share the appender's group commits, so
// it is also the number of logs that one fsync can serve.
const flushWidth = 64

// Flush returns once the pending changes of logs are committed, joining writes that are already in
// flight. It returns the first error; see Write for what happens to failed changes.
func (s *Store) Flush(ctx context.Context, logs []*Log) error {
	return s.flush(ctx, s.cfg.Appender, logs)
}

func (s *Store) flush(ctx context.Context, to Appender, logs []*Log) error {
	if len(logs) == 1 {
		return s.Write(ctx, logs[0], false)
	}
	var writes errgroup.Group
	writes.SetLimit(flushWidth)
	for _, l := range logs {
		writes.Go(func() error { return s.write(ctx, to, l, false) })
	}
	return writes.Wait()
}

// FlushDirty writes all pending changes. Failed ones stay queued.
func (s *Store) FlushDirty(ctx context.Context) error {
	s.mu.Lock()
	logs := slices.Collect(maps.Keys(s.dirty))
	clear(s.dirty)
	s.mu.Unlock()
	err := s.flush(ctx, cmp.Or(s.cfg.Background, s.cfg.Appender), logs)
	if err == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range logs {
		if l.HasPending() {
			s.dirty[l] = struct{}{}
		}
	}
	return err
}

// FlushOrRetry calls FlushDirty. After a failure it logs the error and signals Dirty again.
func (s *Store) FlushOrRetry(ctx context.Context) {
	if err := s.FlushDirty(ctx); err != nil {
		s.log.Warn().Err(err).Msg("failed to flush committed offsets; will retry")
		wait.Signal(s.kick)
	}
}

// attempt is one write of changes to the log.
type attempt struct {
	changes map[string]Change
	upto    uint64        // holds the changes numbered up to here
	done    chan struct{} // closed when err is set
	err     error
}

// Write commits the changes made to l before the call. The first caller writes for all waiters. If
// whole is set it writes a snapshot, which makes the earlier log obsolete.
//
// Errors: ErrStale and those of the Appender. Failed changes become pending again unless newer ones
// replaced them; writing them twice after an unknown outcome is harmless. A permanent error
// (IsPermanent) retires l and discards its changes.
func (s *Store) Write(ctx context.Context, l *Log, whole bool) error {
	return s.write(ctx, s.cfg.Appender, l, whole)
}

func (s *Store) write(ctx context.Context, to Appender, l *Log, whole bool) error {
	l.mu.Lock()
	mine := l.seq
	for {
		if err := l.retired; err != nil {
			l.mu.Unlock()
			return err
		}
		a := l.current
		if a == nil {
			break
		}
		l.mu.Unlock()
		select {
		case <-a.done:
		case <-ctx.Done():
			return fmt.Errorf("%w: commit offsets: %w", topology.ErrOutcomeUnknown, ctx.Err())
		}
		if a.upto >= mine && !whole {
			return a.err
		}
		l.mu.Lock()
	}
	if len(l.pending) == 0 && !whole {
		l.mu.Unlock()
		return nil // an earlier write has them
	}
	a := l.begin(whole)
	l.mu.Unlock()
	s.runAttempt(ctx, to, l, a, whole)
	return a.err
}

// begin moves the pending changes into a new attempt. The caller holds mu.
func (l *Log) begin(whole bool) *attempt {
	a := &attempt{changes: l.pending, upto: l.seq, done: make(chan struct{})}
	l.pending = nil
	if whole {
		if a.changes == nil {
			a.changes = map[string]Change{}
		}
		for g, p := range l.entries {
			if _, newer := a.changes[g]; !newer {
				a.changes[g] = Change{Entry: p}
			}
		}
		for k, c := range l.aux {
			if _, newer := a.changes[k]; !newer {
				a.changes[k] = c
			}
		}
	}
	l.current = a
	return a
}

// runAttempt appends the changes of a and applies them once they are committed.
func (s *Store) runAttempt(ctx context.Context, to Appender, l *Log, a *attempt, whole bool) {
	base, err := s.append(ctx, to, l, a)
	next := base + topology.Offset(len(a.changes))
	if err == nil && base != l.applied {
		// An earlier attempt with an unknown outcome left records before these. Reading applied
		// needs no lock, because only the current attempt changes it.
		err = s.replay(l, base)
	}
	l.mu.Lock()
	if err == nil {
		for _, g := range slices.Sorted(maps.Keys(a.changes)) {
			l.apply(g, a.changes[g])
		}
		l.applied = next
		l.durable = a.upto
	}
	groups := len(l.entries) + len(l.aux)
	l.mu.Unlock()
	if err == nil {
		s.afterWrite(l, base, next, groups, whole)
	}
	l.mu.Lock()
	switch {
	case err == nil || l.retired != nil:
	case IsPermanent(err):
		// Later flushes must fail too, although nothing is pending.
		l.retired, l.pending = err, nil
	default:
		l.restore(a)
	}
	a.err = err
	l.current = nil
	close(a.done)
	l.mu.Unlock()
	if err != nil && IsPermanent(err) {
		s.invalidate(l)
	}
	s.cfg.OnWrite(err)
}

// afterWrite handles truncation, caching and snapshot scheduling after a write at [base, next).
func (s *Store) afterWrite(l *Log, base, next topology.Offset, groups int, whole bool) {
	if whole {
		s.truncate(l, base)
	}
	due := !whole && int(next-s.cfg.Logs.Info(l.id).Start) > max(s.cfg.SnapshotAfter, 16*groups)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsaved[l] = struct{}{}
	if due {
		s.grown[l] = struct{}{}
	}
}

func (s *Store) append(ctx context.Context, to Appender, l *Log, a *attempt) (topology.Offset, error) {
	if len(a.changes) == 0 {
		return l.applied, nil
	}
	if t, ok := s.cfg.Topics.ByID(l.Source.Topic); !ok || t.State == topology.TopicDeleted {
		return 0, fmt.Errorf("commit offsets for %s/%d: %w", l.Source.Topic, l.Source.Partition, topology.ErrUnknownTopic)
	}
	v, err := s.cfg.Leadership.Lead(l.start)
	if err != nil {
		return 0, fmt.Errorf("commit offsets for %s/%d: %w", l.Source.Topic, l.Source.Partition, err)
	}
	if v != l.version {
		return 0, ErrStale
	}
	records := make([]recordbatch.Record, 0, len(a.changes))
	for _, g := range a.keys() {
		r := recordbatch.Record{Key: []byte(g)}
		if c := a.changes[g]; !c.Deleted {
			r.Value = c.value()
			r.Timestamp = c.Timestamp
		}
		records = append(records, r)
	}
	// Other callers wait for this write, so it must survive cancellation.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.AppendTimeout)
	defer cancel()
	untrack := s.trackAppend(l, cancel)
	defer untrack()
	base, err := to.AppendIn(ctx, l.version, l.id, l.start, records)
	abandoned := errors.Is(ctx.Err(), context.Canceled)
	if err != nil && !abandoned {
		return 0, fmt.Errorf("commit offsets for %s/%d: %w", l.Source.Topic, l.Source.Partition, err)
	}
	if abandoned || !s.IsLed(l) {
		return 0, ErrStale // a later leader may have written since
	}
	return base, nil
}

func (s *Store) trackAppend(l *Log, cancel context.CancelFunc) (untrack func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.appending[l] = cancel
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.appending, l)
	}
}

// LeadershipChanged ends the writes to ranges that have been sealed. They would wait until the next
// leader is decided, and then fail whatever their outcome. Their consumers could not poll meanwhile.
func (s *Store) LeadershipChanged() {
	s.mu.Lock()
	appending := maps.Clone(s.appending)
	s.mu.Unlock()
	for l, cancel := range appending {
		if !s.IsLed(l) {
			cancel()
		}
	}
}

// keys returns the write order: new retries, then offsets, then deleted retries, then holds. A
// leadership change may commit only a prefix of a large attempt. In this order no offset passes a
// record whose retry is missing, and no retry or hold is deleted before its offset has moved.
func (a *attempt) keys() []string {
	rank := func(key string) int {
		c := a.changes[key]
		switch {
		case isGroupKey(key):
			return 1
		case isHoldKey(key):
			return 3
		case c.Deleted:
			return 2
		}
		return 0
	}
	return slices.SortedFunc(maps.Keys(a.changes), func(x, y string) int { return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(x, y)) })
}

// restore makes the changes of a failed attempt pending again. The caller holds mu.
func (l *Log) restore(a *attempt) {
	for g, c := range a.changes {
		if _, newer := l.pending[g]; !newer {
			l.queue(g, c)
		}
	}
}

// Compact snapshots and truncates the logs that have grown. A snapshot consists of ordinary
// records, so a crash between the two steps is harmless.
func (s *Store) Compact(ctx context.Context) {
	s.mu.Lock()
	logs := slices.Collect(maps.Keys(s.grown))
	clear(s.grown)
	s.mu.Unlock()
	for _, l := range logs {
		if ctx.Err() != nil {
			return
		}
		if err := s.Write(ctx, l, true); err != nil && !IsPermanent(err) {
			s.log.Warn().Err(err).Msg("failed to snapshot offsets log; will retry after the next commit")
		}
	}
}

// truncate moves the log start to a committed snapshot (P9).
func (s *Store) truncate(l *Log, base topology.Offset) {
	if err := s.cfg.Logs.SetStart(l.id, base); err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		s.log.Warn().Err(err).Stringer("topic", l.Source.Topic).Int32("partition", int32(l.Source.Partition)).Msg("failed to truncate offsets log")
		return
	}
	s.cfg.OnSnapshot()
}
