package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Set moves group on partition p, which must be covered, in memory at once and in the log at the next flush.
func (s *Store) Set(tp *Topic, p topology.Partition, group string, c Change) *Log {
	l := tp.Partition(p)
	if !c.Deleted && c.Settings == nil {
		c.End = s.cfg.Logs.Info(l.Source).HighWatermark
	}
	l.set(group, c)
	s.markDirty(l)
	return l
}

// markDirty has the changes of l written at the next flush.
func (s *Store) markDirty(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirty[l] = struct{}{}
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// Dirty is signaled when there are changes for FlushDirty.
func (s *Store) Dirty() <-chan struct{} { return s.kick }

// flushWidth bounds how many positions logs are written at the same time. They share rounds of the appender, so the
// number of calls in flight is the number of logs that a flush of the disk serves.
const flushWidth = 64

// Flush writes the changes of logs and returns when they are committed. It waits for a write of another caller that
// holds them instead of writing again. A change that fails stays pending. The error is that of one of the logs.
func (s *Store) Flush(ctx context.Context, logs []*Log) error {
	if len(logs) == 1 {
		return s.Write(ctx, logs[0], false)
	}
	var (
		wg     sync.WaitGroup
		next   atomic.Int64
		failed atomic.Pointer[error]
	)
	for range min(len(logs), flushWidth) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(logs); i = int(next.Add(1)) - 1 {
				if err := s.Write(ctx, logs[i], false); err != nil {
					failed.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	wg.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}

// FlushDirty writes all changes that wait. Those that fail wait for the next time.
func (s *Store) FlushDirty(ctx context.Context) error {
	s.mu.Lock()
	logs := make([]*Log, 0, len(s.dirty))
	for l := range s.dirty {
		logs = append(logs, l)
	}
	clear(s.dirty)
	s.mu.Unlock()
	if len(logs) == 0 {
		return nil
	}
	err := s.Flush(ctx, logs)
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

// FlushOrRetry writes the commits that wait. What fails is tried again after the next interval.
func (s *Store) FlushOrRetry(ctx context.Context) {
	err := s.FlushDirty(ctx)
	if err == nil {
		return
	}
	s.log.Warn().Err(err).Msg("positions are not committed yet; trying again")
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// attempt is one write of changes to the log.
type attempt struct {
	changes map[string]Change
	upto    uint64        // holds the changes numbered up to here
	done    chan struct{} // closed when err is set
	err     error
}

// Write commits the changes made to l before the call. Whoever comes first writes for all who wait. With whole it
// writes the positions of all groups, so that what came before in the log is not needed any more.
//
// Errors: ErrStale, and those of the Appender. Changes that failed are pending again, unless newer ones have replaced
// them; where the outcome is unknown they may also be in the log, which does no harm. An error that IsPermanent ends l: it has changes that
// nobody will write.
func (s *Store) Write(ctx context.Context, l *Log, whole bool) error {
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
	s.runAttempt(ctx, l, a, whole)
	return a.err
}

// begin makes the changes that wait into an attempt. The caller holds mu.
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

// runAttempt appends the changes of a, and takes them into the view once they are committed.
func (s *Store) runAttempt(ctx context.Context, l *Log, a *attempt, whole bool) {
	base, err := s.append(ctx, l, a)
	next := base + topology.Offset(len(a.changes))
	if err == nil && base != l.applied {
		// Before these there are records that an earlier attempt of unknown outcome has left. applied is ours to
		// read: it changes under an attempt only.
		err = s.replay(l, base)
	}
	l.mu.Lock()
	if err == nil {
		for _, g := range slices.Sorted(maps.Keys(a.changes)) {
			l.apply(g, a.changes[g])
		}
		l.applied = next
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
		// Who asks later whether these changes are written must hear that they are not, though nothing is pending.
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

// afterWrite does what follows a write at [base, next) of l that succeeded.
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

func (s *Store) append(ctx context.Context, l *Log, a *attempt) (topology.Offset, error) {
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
	// The write goes on for the others who wait for it when this caller goes away.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.AppendTimeout)
	defer cancel()
	base, err := s.cfg.Appender.Append(ctx, l.id, l.start, records)
	if err != nil {
		return 0, fmt.Errorf("commit offsets for %s/%d: %w", l.Source.Topic, l.Source.Partition, err)
	}
	if !s.IsLed(l) {
		// It is in the log, but perhaps behind what another leader wrote, which this view lacks.
		return 0, ErrStale
	}
	return base, nil
}

// keys are those of a in the order in which they are written: retries that begin, then positions, then retries that end. A large
// attempt may be cut in between when the leadership ends; so no position passes a record whose retry is not there, and no
// retry ends for a position that did not move.
func (a *attempt) keys() []string {
	rank := func(key string) int {
		c := a.changes[key]
		switch {
		case isGroupKey(key):
			return 1
		case c.Deleted:
			return 2
		}
		return 0
	}
	return slices.SortedFunc(maps.Keys(a.changes), func(x, y string) int { return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(x, y)) })
}

// restore makes the changes of a failed attempt pending again. The caller holds mu.
func (l *Log) restore(a *attempt) {
	if l.pending == nil {
		l.pending = map[string]Change{}
	}
	for g, c := range a.changes {
		if _, newer := l.pending[g]; !newer {
			l.pending[g] = c
		}
	}
}

// Compact writes the positions of all groups again where the log has grown, and lets the log start there. The
// snapshot consists of ordinary records, so a crash between the steps leaves a log that means the same.
func (s *Store) Compact(ctx context.Context) {
	s.mu.Lock()
	logs := make([]*Log, 0, len(s.grown))
	for l := range s.grown {
		logs = append(logs, l)
	}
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

// truncate lets the positions log begin at its snapshot, which is committed (P9).
func (s *Store) truncate(l *Log, base topology.Offset) {
	if err := s.cfg.Logs.SetStart(l.id, base); err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		s.log.Warn().Err(err).Stringer("topic", l.Source.Topic).Int32("partition", int32(l.Source.Partition)).Msg("failed to truncate offsets log")
		return
	}
	s.cfg.OnSnapshot()
}
