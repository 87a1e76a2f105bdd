package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/recordbatch"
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

// DeadLetters writes to dead-letter topics.
type DeadLetters interface {
	// Write returns once record is on a quorum. It creates the topic if necessary, ignores the
	// topic's record size limit, and stores one record per key within the idempotency window.
	// topology.ErrTooLarge means that no topic could hold the record.
	Write(ctx context.Context, group, topic, key string, record recordbatch.Record) error
}

// Headers that the broker adds to a dead letter.
const (
	dlqPrefix     = "skein-dlq-"
	dlqGroup      = dlqPrefix + "group"
	dlqTopic      = dlqPrefix + "topic"
	dlqTopicID    = dlqPrefix + "topic-id"
	dlqPartition  = dlqPrefix + "partition"
	dlqOffset     = dlqPrefix + "offset"
	dlqTimestamp  = dlqPrefix + "timestamp"  // of the record, ms since the epoch
	dlqDeliveries = dlqPrefix + "deliveries" // number of failed deliveries
	dlqReason     = dlqPrefix + "reason"     // of the last failure
	dlqPath       = dlqPrefix + "path"       // comma-separated topics, from the first source to this one
	dlqOmitted    = dlqPrefix + "omitted"    // size of a record that was too large to copy

	// dlqGenuine marks a letter that a broker wrote. Clients can set the others, but not this one.
	dlqGenuine = recordbatch.HiddenPrefix + "dlq"
)

const (
	deadLetterWidth      = 8                      // concurrent passes
	deadLetterTimeout    = 10 * time.Second       // for one write; a pass starts no write after this long
	deadLetterFailures   = 16                     // failed writes that end a pass
	deadLetterRetryDelay = 2 * time.Second        // between attempts to write a stuck letter
	deadLetterBusy       = 100 * time.Millisecond // until the next pass, when work is left over
	maxDeadLetterPath    = 16                     // a longer chain of topics is treated as a cycle
)

func dlqHeader(key string, value any) recordbatch.RecordHeader {
	return recordbatch.RecordHeader{Key: key, Value: []byte(fmt.Sprint(value))}
}

// deadLetterPath returns the topics that dead-lettering has moved record through, ending in source.
// It ignores a path that a client supplied, which could otherwise divert the letter.
func deadLetterPath(source string, record *recordbatch.Record) []string {
	_, genuine := record.Hidden(dlqGenuine)
	for h := range record.VisibleHeaders() {
		if h.Key != dlqPath || !genuine {
			continue
		}
		path := strings.SplitN(string(h.Value), ",", maxDeadLetterPath+1)
		invalid := func(name string) bool { return topology.CheckTopicName(name, false) != nil }
		if path[len(path)-1] == source && !slices.ContainsFunc(path, invalid) {
			return path
		}
	}
	return []string{source}
}

// deadLetter returns record with origin in place of any dead-letter headers.
func deadLetter(record *recordbatch.Record, origin []recordbatch.RecordHeader) recordbatch.Record {
	out := recordbatch.Record{Key: record.Key, Value: record.Value}
	for h := range record.VisibleHeaders() {
		if !strings.HasPrefix(h.Key, dlqPrefix) {
			out.Headers = append(out.Headers, h)
		}
	}
	out.Headers = append(out.Headers, origin...)
	return out
}

// pendingLetters returns the unwritten dead letters of w, least recently attempted first.
func (rv *redelivery) pendingLetters(w offsets.RetryQueue) (letters []offsets.PendingLetter, undecided bool) {
	return w.DeadLetters(rv.cfg.Now().UnixMilli(), rv.settings.isDead)
}

// writeDeadLetters makes one bounded pass over the dead letters of w. It returns the delay until
// the next pass, or 0 if none is needed. Passes over the same w must not overlap.
func (rv *redelivery) writeDeadLetters(ctx context.Context, w offsets.RetryQueue) (next time.Duration) {
	letters, undecided := rv.pendingLetters(w)
	if undecided {
		return settingsRetryDelay
	}
	if len(letters) == 0 {
		return 0
	}
	flushErr := rv.store.Write(ctx, w.Log, false)
	deadline, failures := rv.cfg.Now().Add(deadLetterTimeout), 0
	for _, letter := range letters {
		switch now := rv.cfg.Now(); {
		case ctx.Err() != nil, !rv.store.IsLed(w.Log), now.Sub(letter.LastAttempt) < deadLetterRetryDelay:
			return deadLetterRetryDelay
		case failures == deadLetterFailures && letter.Err != nil:
			return deadLetterRetryDelay
		case failures == deadLetterFailures, now.After(deadline):
			return deadLetterBusy
		}
		err := flushErr
		if err == nil {
			err = rv.writeDeadLetter(ctx, w, letter.Retry)
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		w.MarkStuck(letter.Retry, rv.cfg.Now(), err)
		if failures++; failures == 1 {
			rv.log.Warn().Err(err).Str("group", w.Group).Stringer("topic", w.Log.Source.Topic).
				Int32("partition", int32(w.Log.Source.Partition)).Int64("offset", int64(letter.Offset)).
				Msg("failed to write dead letter; will retry")
		}
		next = deadLetterRetryDelay
	}
	return next
}

// writeDeadLetter copies the record of r to its dead-letter topic and settles r.
func (rv *redelivery) writeDeadLetter(ctx context.Context, w offsets.RetryQueue, r *offsets.Retry) error {
	t, ok := rv.cfg.Topics.ByID(w.Log.Source.Topic)
	if !ok || w.Log.Retry(w.Group, r.Offset) != r {
		return nil // the topic was deleted, or the entry changed since the pass began
	}
	if rv.cfg.DeadLetters == nil {
		return fmt.Errorf("no dead-letter writer is configured: %w", topology.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, deadLetterTimeout)
	defer cancel()
	p := w.Log.Source.Partition
	record, err := rv.reader.CopyRecord(ctx, &t, p, r.Offset)
	if errors.Is(err, fetch.ErrNoRecord) {
		rv.dropRetry(w.Log, w.Group, &t, r)
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s/%d at offset %d: %w", t.Name, p, r.Offset, err)
	}

	set, _ := rv.settings.get(w.Group)
	path, target := deadLetterPath(t.Name, &record), set.DeadLetterTopic
	if slices.Contains(path, target) || len(path) >= maxDeadLetterPath {
		target = topology.DeadLetterCycleTopic
	}
	if target != t.Name { // otherwise the record is already where cycles end
		reason := r.Reason
		if r.Deliveries < set.MaxDeliveries {
			reason = "retention expired before redelivery; last failure: " + cmp.Or(reason, "no reason given")
		}
		origin := []recordbatch.RecordHeader{
			dlqHeader(dlqGroup, w.Group), dlqHeader(dlqTopic, t.Name), dlqHeader(dlqPartition, int(p)),
			dlqHeader(dlqOffset, int64(r.Offset)), dlqHeader(dlqTimestamp, record.Timestamp),
			dlqHeader(dlqDeliveries, r.Deliveries), dlqHeader(dlqReason, reason),
			dlqHeader(dlqTopicID, t.ID), dlqHeader(dlqPath, strings.Join(append(path, target), ",")),
			dlqHeader(dlqGenuine, ""),
		}
		// The key includes the time of the failure: a record that is redelivered on request and
		// fails again is a new dead letter.
		key := fmt.Sprintf("dlq:%s:%d:%d:%d:%x", t.ID, p, r.Offset, r.FailedAt, hashOf(w.Group))
		err := rv.cfg.DeadLetters.Write(ctx, w.Group, target, key, deadLetter(&record, origin))
		if errors.Is(err, topology.ErrTooLarge) {
			reference := recordbatch.Record{Headers: append(origin, dlqHeader(dlqOmitted, record.Bytes()))}
			err = rv.cfg.DeadLetters.Write(ctx, w.Group, target, key, reference)
		}
		if err != nil {
			return err
		}
		rv.metrics.deadLetter()
	}
	if target != set.DeadLetterTopic {
		rv.metrics.cycles.Inc()
	}
	if w.Log.Retry(w.Group, r.Offset) == r {
		rv.store.SettleRetry(w.Log, w.Group, r)
	}
	return nil
}

// beforeRetain is called before retention moves the start of log, and returns how far it may move
// now. Records below start that await redelivery are dead-lettered first. Keeping them until they
// are redelivered instead would let an abandoned group disable retention.
//
// A stuck letter stops delaying retention after MaxRetentionHold, or at once if the disk is full,
// because only retention can free the space.
func (rv *redelivery) beforeRetain(log topology.LogID, start topology.Offset) topology.Offset {
	t, ok := rv.cfg.Topics.ByID(log.Topic)
	if !ok || int(log.Partition) >= t.Partitions {
		return start
	}
	tp := rv.store.Topic(t)
	if _, err := rv.store.Load(tp, log.Partition); err != nil {
		rv.log.Warn().Err(err).Msg("retention postponed: pending retries could not be loaded")
		return 0
	}
	l := tp.Lookup(log.Partition)
	if l == nil {
		return start
	}
	return rv.store.ExpireBelow(l, start, rv.cfg.Now(), func(group string) bool {
		set, _ := rv.settings.get(group)
		return set.MaxDeliveries != 0
	})
}

func hashOf(s string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s)) // never fails
	return h.Sum64()
}
