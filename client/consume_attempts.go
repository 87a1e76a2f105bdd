package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strconv"
	"time"
)

// A handler of [Client.Consume] returns these errors, or wraps them with a reason, to give up its record
// at once.
var (
	// ErrSkip logs and commits the record.
	ErrSkip = errors.New("skipped by the handler")
	// ErrDeadLetter copies the record to the topic dlq.GROUP, and commits it.
	ErrDeadLetter = errors.New("dead-lettered by the handler")
)

// Exhausted selects what [Client.Consume] does with a record that has failed MaxAttempts times.
type Exhausted int

const (
	ExhaustedDeadLetter Exhausted = iota // as for ErrDeadLetter
	ExhaustedSkip                        // as for ErrSkip
	ExhaustedStop                        // Consume returns the handler's error, and the record stays uncommitted
)

// RetryAfter returns an error that wraps err, and makes [Client.Consume] wait for delay before the next
// attempt. The record's partition waits too.
func RetryAfter(delay time.Duration, err error) error {
	if err == nil {
		err = fmt.Errorf("the handler asked for a retry after %v", delay)
	}
	return &delayError{error: err, delay: delay}
}

// Postpone is like [RetryAfter], but the call does not count as a failed attempt, and is not logged.
func Postpone(delay time.Duration) error {
	return &delayError{error: fmt.Errorf("postponed for %v", delay), delay: delay, postponed: true}
}

type delayError struct {
	error
	delay     time.Duration
	postponed bool
}

func (e *delayError) Unwrap() error { return e.error }

// attempts is the history of the record that Consume is handling in a partition. It outlasts a
// redelivery of that record. Consumer.mu guards it.
type attempts struct {
	offset   int64
	records  int       // of the latest call, which a retry repeats without newer ones
	first    time.Time // when the first call began; zero if no record is being handled
	failures int
	failure  string // the text of the latest one
	location string // of the latest failure, if it is known
	retryAt  time.Time

	began     time.Time     // of the running call; zero if there is none
	warnAfter time.Duration // the running call is logged when it has lasted this long
}

// beginCall makes a the history of the record at offset. If the next attempt is not due yet, the history
// has no running call.
func (a *attempts) beginCall(offset int64) {
	now := time.Now()
	if a.first.IsZero() || a.offset != offset {
		*a = attempts{offset: offset, first: now}
	}
	if a.retryAt.IsZero() || !now.Before(a.retryAt) {
		a.began = now
		a.warnAfter = slowCallWarning
	}
}

// handleFailure stores the history of records after a failed call, and applies the policy. It returns the
// results of [turn.supervise].
func (h *recordHandler) handleFailure(ctx context.Context, c *cursor, p *partitionState, records []*Record, history attempts, failure error) (retryAt time.Time, _ error) {
	k := h.k
	k.mu.Lock()
	p.attempts = history
	k.mu.Unlock()

	finished, err := h.applyPolicy(ctx, p, records, history, failure)
	if finished {
		return time.Time{}, nil
	}
	isUndecoded := slices.ContainsFunc(records, func(r *Record) bool { return r.Decoded.failed() })
	k.putBack(c, len(records), isUndecoded) // the broker may be able to decode it next time
	return history.retryAt, err
}

// after returns the history after the running call has failed.
func (a attempts) after(failure error) attempts {
	retries := backoff{initial: 100 * time.Millisecond, failures: a.failures}
	delay := retries.next(nil)
	if requested, ok := errors.AsType[*delayError](failure); ok {
		delay = requested.delay
	}
	a.began = time.Time{}
	a.retryAt = time.Now().Add(delay)
	if !isPostponed(failure) {
		a.failures++
		a.failure = summaryOf(failure)
		a.location = locationOf(failure)
	}
	return a
}

// summaryOf returns the text by which operators know a failure. It is taken at once, because the
// application may reuse the error. A panic's stack is left to the log.
func summaryOf(failure error) string {
	if p, ok := failure.(*panicError); ok {
		return truncateReason(p.summary)
	}
	text := truncateReason(fmt.Sprintf("%v", failure)) // unlike Error, this survives a nil pointer
	return cmp.Or(text, fmt.Sprintf("%T", failure))
}

func isPostponed(failure error) bool {
	requested, ok := errors.AsType[*delayError](failure)
	return ok && requested.postponed
}

// applyPolicy reports whether a failed record is finished, because it was skipped or dead-lettered. An
// error stops Consume.
func (h *recordHandler) applyPolicy(ctx context.Context, p *partitionState, records []*Record, history attempts, failure error) (finished bool, _ error) {
	r := records[0]
	cfg := &h.k.cfg
	log := h.k.recordLog(r).With("attempt", history.failures, "error", failure)
	if len(records) > 1 {
		log = log.With("records", len(records))
	}
	exhausted := cfg.MaxAttempts > 0 && history.failures >= cfg.MaxAttempts

	action := cfg.OnExhausted
	switch {
	case errors.Is(failure, ErrSkip):
		action = ExhaustedSkip
	case ctx.Err() != nil: // StopTimeout has passed, which is not the record's fault
		log.Warn("the stop interrupted a call; its record will be delivered again")
		return false, nil
	case errors.Is(failure, ErrDeadLetter):
		action = ExhaustedDeadLetter
	case isPostponed(failure):
		return false, nil
	case !exhausted:
		log.Warn("failed to handle a record; will retry")
		return false, nil
	}

	switch {
	case action == ExhaustedStop:
		return false, fmt.Errorf("client: consume %s: attempt %d failed: %w", r.id(), history.failures, failure)
	case len(records) > 1:
		log.Warn("failed to handle a batch; will retry its records one by one")
		h.k.mu.Lock()
		defer h.k.mu.Unlock()
		p.attempts = attempts{}
		p.singleCalls = len(records)
		return false, nil
	case action == ExhaustedSkip:
		log.Warn("skipped a record")
		return true, nil
	}
	if err := h.k.deadLetter(ctx, r, history); err != nil {
		log.Error("failed to dead-letter a record; will retry", "cause", err)
		return false, nil
	}
	log.Warn("dead-lettered a record")
	return true, nil
}

func (k *Consumer) deadLetter(ctx context.Context, r *Record, history attempts) error {
	header := k.c.receiveHeader.Clone()
	header.Set("Nack-Attempts", strconv.Itoa(history.failures))
	if history.location != "" {
		header.Set("Nack-Location", url.PathEscape(history.location))
	}
	return k.nack(ctx, r, nackBody{Reason: history.failure, Dead: true}, header)
}

// recordLog returns the logger for what happens to r.
func (k *Consumer) recordLog(r *Record) *slog.Logger {
	return k.importantLog().With("topic", r.Topic, "partition", r.Partition, "offset", r.Offset)
}

// putBack undoes the last n takes of c. The records are returned again, unless the member loses them first.
// With refetch, the broker delivers them again.
func (k *Consumer) putBack(c *cursor, n int, refetch bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for range n {
		if c.cur != nil && c.cur.returned == 0 {
			k.endTurn(c)
		}
		c.untake()
	}
	b := c.cur
	leftOutOfRelease := b.response.pollSeq < b.partition.minPollSeq
	if leftOutOfRelease || refetch {
		k.giveBack(b.partition)
	}
}

// untake undoes the last take of c. The caller holds Consumer.mu.
func (c *cursor) untake() {
	b := c.latest()
	if c.cur == nil {
		c.cur = b
		c.returned = c.returned[:len(c.returned)-1]
	}
	p := b.partition
	b.returned--
	if b.span.retry {
		b.span.state = retryFetched
		delete(p.owedRetries, b.span.next)
		return
	}
	end := b.first
	if b.returned > 0 {
		end = b.records[b.returned-1].Offset + 1
	}
	b.span.returned = end
	p.returned = end
	p.owed = min(p.owed, end)
}
