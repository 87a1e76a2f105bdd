package client

import (
	"context"
	"fmt"
	"time"
)

// A turn passes consecutive records of one batch to the handler of Consume, or makes one call of
// ConsumeBatches. It has two goroutines, so that a call that hangs can be given up:
//
//  1. The worker (callUntilOver) makes the calls. It finishes a record only as it begins the next, so it
//     leaves the last call's outcome open.
//  2. The supervisor (run) ends the turn after turnLength, waits for that last call or gives it up, and
//     applies its outcome.
//
// A goroutine for each call would be simpler, but triples the CPU time of a quick handler's consumer.
type turn struct {
	*recordHandler
	cursor   *cursor
	batch    *fetchedBatch
	ctx      context.Context // ends when Consume is stopping
	callsCtx context.Context // ends StopTimeout later

	// Consumer.mu guards these fields. They no longer change once the turn is over or the worker has returned.
	isOver bool
	call   handlerCall // the latest
}

// A handlerCall is one attempt at a record, or at consecutive ones.
type handlerCall struct {
	records []*Record
	history attempts
	ctx     context.Context
	cancel  context.CancelFunc
}

// run returns when the turn is over. An error stops Consume.
func (t *turn) run() (err error) {
	k, b := t.k, t.batch
	var retryAt time.Time
	k.mu.Lock()
	k.restore(t.cursor)
	mayCall := t.hasNext()
	if mayCall {
		t.beginCall()
	}
	k.mu.Unlock()

	if mayCall {
		retryAt, err = t.supervise()
	}

	k.mu.Lock()
	if mayCall && retryAt.IsZero() {
		b.partition.attempts = attempts{}
		b.partition.singleCalls = max(0, b.partition.singleCalls-1)
	}
	b.partition.gatherUntil = time.Time{}
	k.markProcessed(t.cursor)
	b.notBefore = retryAt
	k.endTurn(t.cursor)
	delete(k.running, b.partition)
	k.mu.Unlock()
	trySend(k.progressed, struct{}{})
	b.response.origin.src.signal() // a reset may be waiting
	return err
}

// hasNext reports whether another call may begin. The caller holds mu.
func (t *turn) hasNext() bool {
	isStopping := t.k.failure != nil || t.ctx.Err() != nil
	return !isStopping && !t.isOver && t.cursor.cur != nil && t.batch.isWanted()
}

// beginCall takes the next records. The caller holds mu.
func (t *turn) beginCall() {
	p := t.batch.partition
	records := append(t.call.records[:0], t.cursor.take())
	p.attempts.beginCall(records[0].Offset)
	if t.k.takesBatches() {
		records = t.k.takeMore(t.cursor, records, t.k.callLimit(p))
	}
	p.attempts.records = len(records)
	t.call = handlerCall{records: records, history: p.attempts, ctx: t.callsCtx, cancel: func() {}}
	if limit := t.k.cfg.HandlerTimeout; limit > 0 {
		timedOut := &interruption{"the call timed out after " + limit.String(), context.DeadlineExceeded}
		t.call.ctx, t.call.cancel = context.WithTimeoutCause(t.callsCtx, limit, timedOut)
	}
}

// supervise starts the calls, and applies the outcome of the last. If its record is not finished, it is put
// back, and retryAt is not zero. An error stops Consume.
func (t *turn) supervise() (retryAt time.Time, _ error) {
	defer func() { t.call.cancel() }()
	if t.call.history.began.IsZero() { // the record was redelivered during its delay
		t.k.putBack(t.cursor, len(t.call.records), false)
		return t.call.history.retryAt, nil
	}

	result := startCall(t.callUntilOver, func(err error) {
		t.k.recordLog(t.call.records[0]).Error("a handler panicked", "location", locationOf(err))
	})
	failure := t.awaitLastCall(result)
	records, history := t.call.records, t.call.history
	if failure != nil {
		return t.handleFailure(t.callsCtx, t.cursor, t.batch.partition, records, history.after(failure), failure)
	}
	if history.failures > 0 {
		t.k.recordLog(records[0]).Info("a record succeeded after failures", "attempt", history.failures+1)
	}
	return time.Time{}, nil
}

// callUntilOver returns the result of the turn's last call. A call that fails or follows a failure is the last.
func (t *turn) callUntilOver() error {
	for {
		err := t.handler(t.call.ctx, t.call.records, t.call.history.failures)
		if err != nil || t.call.history.failures > 0 || t.k.takesBatches() {
			return err
		}
		if !t.advance() {
			return nil
		}
	}
}

// advance finishes a call and begins the next. If there is no next, it does nothing and reports false.
func (t *turn) advance() bool {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	if !t.hasNext() {
		return false
	}
	t.call.cancel()
	t.batch.partition.attempts = attempts{}
	t.k.markProcessed(t.cursor)
	t.beginCall()
	return true
}

// awaitLastCall returns the result of the handler, or why its context ended if it ignores that.
func (t *turn) awaitLastCall(result <-chan error) error {
	select {
	case err := <-result:
		return explainInterruption(t.call.ctx, err)
	case <-time.After(turnLength):
	}
	t.k.mu.Lock()
	t.isOver = true
	t.k.mu.Unlock()

	ctx := t.call.ctx
	select {
	case err := <-result:
		return explainInterruption(ctx, err)
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return explainInterruption(ctx, err)
	case <-time.After(timeoutGrace):
	}
	t.k.recordLog(t.call.records[0]).Error("a handler ignores the end of its context and is still running")
	err := t.abandoned.add(result)
	if err != nil && t.ctx.Err() == nil {
		t.fail(fmt.Errorf("client: consume: %w", err))
	}
	return context.Cause(ctx)
}
