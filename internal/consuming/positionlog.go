package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// positionLog is the view of one positions log, and the changes that are to be written to it. Only the leader of the
// partition writes to the log, one call at a time.
type positionLog struct {
	id    topology.LogID // of the positions log
	of    topology.LogID // the log that it keeps positions of
	size  int            // partitions of the topic
	start token.Token    // of the partition
	under topology.Version

	mu      sync.Mutex
	retired error               // not nil when it is out of use: the topic or the leadership is gone
	view    map[string]position // by group: a function of the log below applied
	kept    map[string]change   // what else the log holds, by key; a function of the log below applied too
	applied topology.Offset     // <= high watermark of the log
	pending map[string]change   // newer than view and current
	seq     uint64              // numbers the changes
	current *attempt            // the write in flight
	unsaved map[string]struct{} // keys whose entry in the local database is older than view and kept
	saved   topology.Offset     // applied as the local database has it; -1 when it has nothing
	retries map[string]*retries // by group: kept with all that is newer; nil when there are none

	suspects      map[string]suspectRange // by group; not stored
	expiringBelow atomic.Int64            // retention is waiting to remove the records below this offset
	expiringAt    atomic.Int64            // when it last asked, ms since the epoch
}

// change is a new position of a group, or its end; or the same of a retry or of settings, as the key says (retry.go).
type change struct {
	position
	retry    *retry
	settings []byte // as stored
	gone     bool   // there is none any more
}

// value is the stored form of c, which is not gone.
func (c *change) value() []byte {
	switch {
	case c.retry != nil:
		return appendRetry(nil, c.retry)
	case c.settings != nil:
		return c.settings
	}
	return appendPosition(nil, c.position)
}

// parseChange reads what the record of a positions log with that key and value says; a null value is the end of what was there.
func parseChange(key string, value []byte) (change, error) {
	if value == nil {
		return change{gone: true}, nil
	}
	switch _, offset, isRetry := parseRetryKey(key); {
	case isRetry:
		r, err := decodeRetry(value)
		r.offset = offset
		return change{retry: &r}, err
	case strings.HasSuffix(key, settingsMark) && isGroupKey(key[:len(key)-1]):
		_, err := decodeSettings(value)
		return change{settings: slices.Clone(value)}, err
	}
	p, err := decodePosition(value)
	return change{position: p}, err
}

// attempt is one write of changes to the log.
type attempt struct {
	changes map[string]change
	upto    uint64        // holds the changes numbered up to here
	done    chan struct{} // closed when err is set
	err     error
}

func newPositionLog(t topology.Topic, p topology.Partition, under topology.Version) *positionLog {
	of := t.Log(p)
	return &positionLog{
		id: of.Positions(), of: of, size: t.Partitions, start: t.PartitionToken(p), under: under, saved: -1,
		view: map[string]position{}, kept: map[string]change{}, suspects: map[string]suspectRange{},
	}
}

func (l *positionLog) position(group string) (position, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stands(group)
}

func (l *positionLog) has(group string) bool {
	_, ok := l.position(group)
	return ok
}

// stands is position for a caller that holds mu.
func (l *positionLog) stands(group string) (position, bool) {
	if c, ok := l.pending[group]; ok {
		return c.position, !c.gone
	}
	if l.current != nil {
		if c, ok := l.current.changes[group]; ok {
			return c.position, !c.gone
		}
	}
	p, ok := l.view[group]
	return p, ok
}

// groupsOr is groups, or only one of them unless group is empty.
func (l *positionLog) groupsOr(group string) map[string]position {
	if group == "" {
		return l.groups()
	}
	if p, ok := l.position(group); ok {
		return map[string]position{group: p}
	}
	return nil
}

// groups lists the groups with a position.
func (l *positionLog) groups() map[string]position {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := maps.Clone(l.view)
	overlay := func(changes map[string]change) {
		for g, c := range changes {
			switch {
			case !isGroupKey(g):
			case c.gone:
				delete(all, g)
			default:
				all[g] = c.position
			}
		}
	}
	if l.current != nil {
		overlay(l.current.changes)
	}
	overlay(l.pending)
	return all
}

// set makes a change to a position, or to settings. A position remembers when its group had nothing to read last.
func (l *positionLog) set(key string, c change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retired != nil {
		return
	}
	if l.pending == nil {
		l.pending = map[string]change{}
	}
	if c.end > 0 {
		if c.caughtUp = c.timestamp; c.offset < c.end {
			before, _ := l.stands(key)
			c.caughtUp = before.caughtUp
		}
	}
	l.pending[key] = c
	l.seq++
	l.passed(key, &c)
}

func (l *positionLog) hasPending() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pending) > 0 && l.retired == nil
}

// isDeleted tells whether the topic is gone, and with it what there was to commit.
func (l *positionLog) isDeleted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Is(l.retired, topology.ErrUnknownTopic)
}

// retire makes l refuse what comes, with why, and waits for the write in flight.
func (l *positionLog) retire(why error) {
	l.mu.Lock()
	l.retired = why
	l.pending = nil
	current := l.current
	l.mu.Unlock()
	if current != nil {
		<-current.done
	}
}

// write commits the changes made to l before the call. Whoever comes first writes for all who wait. With whole it
// writes the positions of all groups, so that what came before in the log is not needed any more.
//
// Errors: errStale, and those of the Appender. Changes that failed are pending again, unless newer ones have replaced
// them; where the outcome is unknown they may also be in the log, which does no harm. An error that isGone ends l: it has changes that
// nobody will write.
func (s *positions) write(ctx context.Context, l *positionLog, whole bool) error {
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
	s.carryOut(ctx, l, a, whole)
	return a.err
}

// begin makes the changes that wait into an attempt. The caller holds mu.
func (l *positionLog) begin(whole bool) *attempt {
	a := &attempt{changes: l.pending, upto: l.seq, done: make(chan struct{})}
	l.pending = nil
	if whole {
		if a.changes == nil {
			a.changes = map[string]change{}
		}
		for g, p := range l.view {
			if _, newer := a.changes[g]; !newer {
				a.changes[g] = change{position: p}
			}
		}
		for k, c := range l.kept {
			if _, newer := a.changes[k]; !newer {
				a.changes[k] = c
			}
		}
	}
	l.current = a
	return a
}

// carryOut appends the changes of a, and takes them into the view once they are committed.
func (s *positions) carryOut(ctx context.Context, l *positionLog, a *attempt, whole bool) {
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
	groups := len(l.view) + len(l.kept)
	l.mu.Unlock()
	if err == nil {
		s.committed(l, base, next, groups, whole)
	}
	l.mu.Lock()
	switch {
	case err == nil || l.retired != nil:
	case isGone(err):
		// Who asks later whether these changes are written must hear that they are not, though nothing is pending.
		l.retired, l.pending = err, nil
	default:
		l.restore(a)
	}
	a.err = err
	l.current = nil
	close(a.done)
	l.mu.Unlock()
	if err != nil && isGone(err) {
		s.uncover(l)
	}
	s.metrics.positionWrite(err)
}

// committed does what follows a write at [base, next) of l that succeeded.
func (s *positions) committed(l *positionLog, base, next topology.Offset, groups int, whole bool) {
	if whole {
		s.moveStart(l, base)
	}
	due := !whole && int(next-s.logs.Info(l.id).Start) > max(s.snapshotAfter, 16*groups)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsaved[l] = struct{}{}
	if due {
		s.grown[l] = struct{}{}
	}
}

func (s *positions) append(ctx context.Context, l *positionLog, a *attempt) (topology.Offset, error) {
	if len(a.changes) == 0 {
		return l.applied, nil
	}
	if t, ok := s.topics.ByID(l.of.Topic); !ok || t.State == topology.TopicDeleted {
		return 0, fmt.Errorf("commit offsets for %s/%d: %w", l.of.Topic, l.of.Partition, topology.ErrUnknownTopic)
	}
	v, err := s.leadership.Lead(l.start)
	if err != nil {
		return 0, fmt.Errorf("commit offsets for %s/%d: %w", l.of.Topic, l.of.Partition, err)
	}
	if v != l.under {
		return 0, errStale
	}
	records := make([]recordbatch.Record, 0, len(a.changes))
	for _, g := range a.keys() {
		r := recordbatch.Record{Key: []byte(g)}
		if c := a.changes[g]; !c.gone {
			r.Value = c.value()
			r.Timestamp = c.timestamp
		}
		records = append(records, r)
	}
	// The write goes on for the others who wait for it when this caller goes away.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.appendTimeout)
	defer cancel()
	base, err := s.appender.Append(ctx, l.id, l.start, records)
	if err != nil {
		return 0, fmt.Errorf("commit offsets for %s/%d: %w", l.of.Topic, l.of.Partition, err)
	}
	if !s.isLed(l) {
		// It is in the log, but perhaps behind what another leader wrote, which this view lacks.
		return 0, errStale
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
		case c.gone:
			return 2
		}
		return 0
	}
	return slices.SortedFunc(maps.Keys(a.changes), func(x, y string) int { return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(x, y)) })
}

// restore makes the changes of a failed attempt pending again. The caller holds mu.
func (l *positionLog) restore(a *attempt) {
	if l.pending == nil {
		l.pending = map[string]change{}
	}
	for g, c := range a.changes {
		if _, newer := l.pending[g]; !newer {
			l.pending[g] = c
		}
	}
}

// apply takes one record of the log into the view. The caller holds mu, or is the only one to know l.
func (l *positionLog) apply(key string, c change) {
	switch {
	case isGroupKey(key) && c.gone:
		delete(l.view, key)
	case isGroupKey(key):
		l.view[key] = c.position
	case c.gone:
		delete(l.kept, key)
	default:
		l.kept[key] = c
	}
	if group, offset, ok := parseRetryKey(key); ok && !l.isNewer(key) {
		l.takeRetry(group, offset, c.retry)
	}
	if l.unsaved == nil {
		l.unsaved = map[string]struct{}{}
	}
	l.unsaved[key] = struct{}{}
}

// isNewer tells whether there is a change of key that the view lacks. The caller holds mu, or is the only one to know l.
func (l *positionLog) isNewer(key string) bool {
	_, waits := l.pending[key]
	if l.current != nil && !waits {
		_, waits = l.current.changes[key]
	}
	return waits
}

// lookUp is what the log holds under a key that is not that of a position, or will.
func (l *positionLog) lookUp(key string) (change, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c, ok := l.pending[key]; ok {
		return c, !c.gone
	}
	if l.current != nil {
		if c, ok := l.current.changes[key]; ok {
			return c, !c.gone
		}
	}
	c, ok := l.kept[key]
	return c, ok
}

// replay takes the records of the log in [applied, upto) into the view.
func (s *positions) replay(l *positionLog, upto topology.Offset) error {
	var (
		buf     []byte
		decoder recordbatch.Decoder
	)
	ctx, cancel := context.WithTimeout(context.Background(), s.appendTimeout)
	defer cancel()
	for l.applied < upto {
		r, b, err := s.reader.read(ctx, l.id, l.size, l.applied, replayBytes, buf, &farTurn{})
		buf = b
		if err != nil {
			return fmt.Errorf("read offsets log %s/%d at %d: %w", l.id.Topic, l.id.Partition, l.applied, err)
		}
		for _, d := range slices.Concat(r.Damaged, r.Missing) {
			s.log.Error().Stringer("topic", l.of.Topic).Int32("partition", int32(l.of.Partition)).
				Int64("from", int64(d.From)).Int64("to", int64(d.To)).
				Msg("committed offsets were lost; affected groups resume from an earlier offset")
		}
		for _, c := range r.Chunks {
			records, err := decoder.Decode(c.Bytes)
			if err != nil {
				return fmt.Errorf("offsets log %s/%d at %d: %w", l.id.Topic, l.id.Partition, c.Header.BaseOffset, err)
			}
			l.mu.Lock()
			s.applyRecords(l, records, upto)
			l.mu.Unlock()
		}
		if r.Next <= l.applied && len(r.Chunks) == 0 {
			return fmt.Errorf("offsets log %s/%d ends at %d, before %d", l.id.Topic, l.id.Partition, l.applied, upto)
		}
		l.mu.Lock()
		l.applied = min(max(l.applied, r.Next), upto)
		l.mu.Unlock()
	}
	return nil
}

// replayBytes is how much of a positions log is read at once.
const replayBytes = 256 << 10

// applyRecords takes those of records into the view that lie in [applied, upto). The caller holds l.mu.
func (s *positions) applyRecords(l *positionLog, records []recordbatch.Record, upto topology.Offset) {
	for i := range records {
		r := &records[i]
		if r.Offset < l.applied || r.Offset >= upto {
			continue
		}
		l.applied = r.Offset + 1
		c, err := parseChange(string(r.Key), r.Value)
		if err != nil {
			// Written by a later version of the broker, or not by a broker: what is known of the group stays.
			s.log.Error().Err(err).Stringer("topic", l.of.Topic).Int32("partition", int32(l.of.Partition)).
				Str("group", string(r.Key)).Int64("offset", int64(r.Offset)).Msg("skipping unreadable offsets log entry")
			continue
		}
		l.apply(string(r.Key), c)
	}
}
