package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// This file has step 1 of idempotent.go, for the sender and for the leader.

// forwardIdempotent runs an attempt at another broker, and leaves the outcome in each group. It takes its
// turn in the range of the first group.
func (c *Coalescer) forwardIdempotent(ctx context.Context, to topology.Ordinal, a *idempotentAttempt, deadline *writeDeadline) {
	first := a.groups[0]
	frame := queuedFrame{start: first.w.start, to: to, sender: a.sender}
	for _, g := range a.groups {
		frame.bytes += bytesOf(g.w.records)
	}
	frame.send = func(until time.Time) resultCode {
		c.sendAttempt(to, a, until)
		if first.code == codeBusy && first.w.mark.Shared {
			// The writer may have too many shared keys. That can last for minutes, and must not hold
			// up the queue.
			return codeUnavailable
		}
		return first.code
	}
	if err := c.forwardInTurn(ctx, frame, deadline); err != nil {
		for _, g := range a.groups {
			g.fail(err)
		}
	}
}

// sendAttempt sends the frame of an attempt once, and sets the outcomes.
func (c *Coalescer) sendAttempt(to topology.Ordinal, a *idempotentAttempt, until time.Time) {
	if a.frame == nil { // only now, so that it takes no memory in the queue
		a.frame = encodeAttempt(a)
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	response, err := c.cfg.Forwarder.Forward(ctx, to, [][]byte{a.frame}, func() {})
	if err != nil {
		a.failUnanswered(to, err)
		return
	}
	for i, g := range a.groups {
		result, code := decodeResultAt(response, i, len(a.groups))
		err := code.err(to)
		if code == codeMismatch && g.w.expected != nil {
			err = &topology.OffsetMismatch{Expected: *g.w.expected, End: result.base}
		}
		g.setResult(result, err)
		g.code = code
	}
}

// failUnanswered sets the outcomes of an attempt whose Forward has failed with cause.
func (a *idempotentAttempt) failUnanswered(to topology.Ordinal, cause error) {
	code := codeUnknown
	outcome := topology.ErrUnavailable // writeAlone knows whether a lost response leaves a doubt
	if errors.Is(cause, ErrNotSent) {
		code = codeStopping
	} else if a.isJoint {
		outcome = topology.ErrOutcomeUnknown
	}
	err := fmt.Errorf("%w: the range leader, broker %d, is not responding: %w", outcome, to, cause)
	for _, g := range a.groups {
		g.fail(err)
		g.code = code
	}
}

// taskBytes is about the memory of the goroutine that serves a frame.
const taskBytes = 8 << 10

// receiveAttempt is Receive for the frame of an attempt.
func (c *Coalescer) receiveAttempt(frame []byte, reply func([]byte)) {
	p := c.producer.Load()
	if p == nil {
		reply(c.appendOutcome(nil, idempotentResult{}, topology.ErrShuttingDown))
		return
	}
	size := int64(len(frame))
	batchBytes := size + size/4 // the records are encoded again, and batch buffers grow by a quarter
	lease, err := c.leaderRecords.reserve(taskBytes + size + batchBytes)
	if err != nil {
		reply(c.appendOutcome(nil, idempotentResult{}, err))
		return
	}
	own := slices.Clone(frame)
	started := c.tasks.startCharged(func(ctx context.Context) {
		response := p.serveAttempt(ctx, own, lease)
		lease.release() // before the response lets the sender's next frame in
		reply(response)
	})
	if !started {
		lease.release()
		reply(c.appendOutcome(nil, idempotentResult{}, topology.ErrShuttingDown))
	}
}

// serveAttempt runs a forwarded attempt and returns the response.
func (p *Producer) serveAttempt(ctx context.Context, frame []byte, lease *leaderLease) []byte {
	co := p.cfg.Coalescer
	a, err := decodeAttempt(frame, lease.grow)
	for i := 0; err == nil && i < len(a.groups); i++ {
		err = co.requireTopic(ctx, &a.groups[i].w.destination)
	}
	if err != nil {
		return co.appendOutcome(nil, idempotentResult{}, err)
	}
	p.attemptHere(ctx, &a)
	response := make([]byte, 0, len(a.groups)*idempotentResultBytes)
	for _, g := range a.groups {
		response = co.appendOutcome(response, g.result, g.err)
	}
	return response
}

// appendOutcome appends the outcome of a forwarded group to a response. It logs an error that has no code.
func (c *Coalescer) appendOutcome(response []byte, result idempotentResult, err error) []byte {
	if mismatch, ok := errors.AsType[*topology.OffsetMismatch](err); ok {
		return appendIdempotentResult(response, idempotentResult{base: mismatch.End}, codeMismatch)
	}
	code := codeOf(err)
	if code == codeFailed {
		c.log.Error().Err(err).Msg("forwarded request failed")
	}
	return appendIdempotentResult(response, result, code)
}
