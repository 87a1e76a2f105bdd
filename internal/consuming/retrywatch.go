package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// DeadLetters stores records in a topic that anybody may lead, and returns once they are on a majority. Records with the same
// key are stored once, within the bounds of idempotency keys. It makes the topic where that is allowed.
type DeadLetters interface {
	Write(ctx context.Context, topic, key string, record recordbatch.Record) error
}

// Headers of dead letters: where the record was, and why it is there.
const (
	dlqGroup      = "skein-dlq-group"
	dlqTopic      = "skein-dlq-topic"
	dlqPartition  = "skein-dlq-partition"
	dlqOffset     = "skein-dlq-offset"
	dlqTimestamp  = "skein-dlq-timestamp"  // of the record, ms since the epoch
	dlqDeliveries = "skein-dlq-deliveries" // that ended with a refusal
	dlqReason     = "skein-dlq-reason"     // of the last one
)

// Bounds of what is done about retries at one time.
const (
	retryGather       = 5 * time.Millisecond // retries that are due together are told of together
	deadLetterWidth   = 8                    // dead letters on their way
	deadLetterTimeout = 10 * time.Second
	deadLetterAgain   = 2 * time.Second        // after one that could not be stored
	deadLetterBusy    = 100 * time.Millisecond // while there are as many as may be
)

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

// watchRetries tells those who deliver when retries are due, and has dead letters stored, until ctx ends.
func (s *Service) watchRetries(ctx context.Context) {
	var (
		storing sync.WaitGroup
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
			select {
			case slots <- struct{}{}:
				storing.Go(func() {
					defer func() { <-slots }()
					if dead := s.deadOf(w, now); len(dead) > 0 {
						s.bury(ctx, w, dead)
					}
				})
			default:
				s.positions.again(w, now+int64(deadLetterBusy/time.Millisecond))
			}
		}
		timer.Reset(max(retryGather, time.Duration(min(next-now, int64(time.Hour/time.Millisecond)))*time.Millisecond))
	}
}

// findPause is how long after a change of leaders retries are looked for that no member has asked for: what members poll is loaded
// before.
const findPause = 5 * time.Second

// findRetries loads the positions on what this broker leads, so that dead letters go where they belong also when a group has no
// members, until ctx ends.
func (s *Service) findRetries(ctx context.Context) {
	for pause(ctx, findPause) {
		find := s.keptViews
		if s.cfg.Cluster != nil {
			find = func(ctx context.Context) error { return s.coverLed(ctx, false) }
		}
		if err := find(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msg("records that wait to be delivered again may not be found until their group is polled")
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

// isDead tells whether r is a dead letter rather than to be delivered again. While it is not known how often the group wants
// its records, r waits for that where it may be one.
func (s *Service) isDead(group string, r *retry) (dead, waits bool) {
	set, known := s.settingsOf(group)
	dead = set.MaxDeliveries > 0 && r.deliveries >= set.MaxDeliveries
	return dead && known, dead && !known
}

// deadOf lists the retries of w that are due and dead letters, unless they are on their way already.
func (s *Service) deadOf(w waitingRetries, now int64) (dead []*retry) {
	due, _ := w.log.due(w.group, now)
	for _, r := range due {
		is, waits := s.isDead(w.group, r)
		if waits {
			s.positions.again(w, now+int64(settingsSoon/time.Millisecond))
		}
		if is && w.log.beginBury(w.group, r.offset) {
			dead = append(dead, r)
		}
	}
	return dead
}

// beginBury claims the dead letter at offset for one that stores it, until endBury.
func (l *positionLog) beginBury(group string, offset topology.Offset) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := retryKey(group, offset)
	if _, ok := l.burying[key]; ok {
		return false
	}
	if l.burying == nil {
		l.burying = map[string]struct{}{}
	}
	l.burying[key] = struct{}{}
	return true
}

func (l *positionLog) endBury(group string, offset topology.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.burying, retryKey(group, offset))
}

// bury moves dead letters to their topic: each is on a majority there before its retry goes.
func (s *Service) bury(ctx context.Context, w waitingRetries, dead []*retry) {
	var failed error
	stale := false // this broker does not lead, or its lease is over, which may hold again
	for _, r := range dead {
		if failed == nil && !stale && ctx.Err() == nil {
			err := s.buryOne(ctx, w, r)
			if stale = errors.Is(err, errStale); !stale {
				failed = err
			}
		}
		w.log.endBury(w.group, r.offset)
	}
	if err := s.positions.flush(ctx, []*positionLog{w.log}); err != nil && !isGone(err) && failed == nil {
		failed = err
	}
	if failed != nil && ctx.Err() == nil {
		s.log.Warn().Err(failed).Str("group", w.group).Stringer("topic", w.log.of.Topic).Int32("partition", int32(w.log.of.Partition)).
			Msg("dead letters are not stored yet; trying again")
	}
	if failed != nil || stale {
		s.positions.again(w, s.cfg.Now().Add(deadLetterAgain).UnixMilli())
	}
}

func (s *Service) buryOne(ctx context.Context, w waitingRetries, r *retry) error {
	t, ok := s.cfg.Topics.ByID(w.log.of.Topic)
	if !ok {
		return nil // and its retries with it
	}
	if s.cfg.DeadLetters == nil {
		return fmt.Errorf("dead letter of %s/%d: this broker has no way to store it: %w", t.Name, w.log.of.Partition, topology.ErrUnavailable)
	}
	if v, err := s.cfg.Leadership.Lead(w.log.start); err != nil || v != w.log.under {
		return errStale // whoever leads now does it
	}
	if w.log.retry(w.group, r.offset) != r {
		return nil // it has changed, or went
	}
	ctx, cancel := context.WithTimeout(ctx, deadLetterTimeout)
	defer cancel()
	work := getScratch()
	defer putScratch(work)
	record, _, err := s.recordAt(ctx, &t, w.log.of.Partition, r.offset, work)
	if errors.Is(err, errNoRecord) {
		s.dropRetry(w.log, w.group, &t, r)
		return nil
	}
	if err != nil {
		return fmt.Errorf("dead letter of %s/%d at %d: %w", t.Name, w.log.of.Partition, r.offset, err)
	}
	set, _ := s.settingsOf(w.group)
	// The key names the refusal: a record that was sent back and is refused again is another dead letter.
	key := fmt.Sprintf("dlq:%s:%d:%d:%d:%s", t.ID, w.log.of.Partition, r.offset, r.since, deadLetterGroup(w.group))
	if err := s.cfg.DeadLetters.Write(ctx, set.DeadLetterTopic, key, deadLetter(w.group, &t, w.log.of.Partition, record, r)); err != nil {
		return fmt.Errorf("dead letter of %s/%d at %d to topic %q: %w", t.Name, w.log.of.Partition, r.offset, set.DeadLetterTopic, err)
	}
	s.metrics.deadLetter()
	if w.log.retry(w.group, r.offset) == r {
		s.settleRetry(w.log, w.group, r)
	}
	return nil
}

// deadLetterGroup keeps the key of a dead letter within the bounds of idempotency keys.
func deadLetterGroup(group string) string { return strconv.FormatUint(hashOf(group), 16) }

// deadLetter is record as it goes to the topic of dead letters. It shares no memory with it.
func deadLetter(group string, t *topology.Topic, p topology.Partition, record *recordbatch.Record, r *retry) recordbatch.Record {
	out := recordbatch.Record{Key: slices.Clone(record.Key), Value: slices.Clone(record.Value)}
	for h := range record.VisibleHeaders() {
		if !slices.Contains([]string{dlqGroup, dlqTopic, dlqPartition, dlqOffset, dlqTimestamp, dlqDeliveries, dlqReason}, h.Key) {
			out.Headers = append(out.Headers, recordbatch.RecordHeader{Key: strings.Clone(h.Key), Value: slices.Clone(h.Value)})
		}
	}
	add := func(name, value string) {
		out.Headers = append(out.Headers, recordbatch.RecordHeader{Key: name, Value: []byte(value)})
	}
	add(dlqGroup, group)
	add(dlqTopic, t.Name)
	add(dlqPartition, strconv.Itoa(int(p)))
	add(dlqOffset, strconv.FormatInt(int64(record.Offset), 10))
	add(dlqTimestamp, strconv.FormatInt(record.Timestamp, 10))
	add(dlqDeliveries, strconv.Itoa(r.deliveries))
	add(dlqReason, r.reason)
	return out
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
		Msg("a record that waited to be delivered again is gone: it is not delivered")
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
