package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

// Consume joins a group, and calls handler for each record. The records of a partition are handled in
// order, and the partitions take turns. A record is committed after handler has returned nil for it, so
// cfg.Commit must be [AutoCommit].
//
// After an error or a panic, Consume logs it, reports it to the cluster, and calls handler again with the
// same record, by default without limit. The delay doubles from 100 ms to 2 seconds. The record's partition
// waits, and the others continue. For another outcome, handler returns [ErrSkip], [ErrDeadLetter],
// [RetryAfter] or [Postpone], or an error that wraps one.
//
// The calls run in other goroutines than the caller's, by default one at a time; see cfg.Concurrency.
//
// When ctx is done or a failure is permanent, the running calls get cfg.StopTimeout to end. Consume then
// commits, leaves the group, and returns that failure, or else nil. The record of an interrupted call is
// delivered again. It is a permanent failure if 100 calls that ignored their timeout are still running.
func (c *Client) Consume(ctx context.Context, cfg ConsumerConfig, handler func(context.Context, *Record) error) error {
	if handler == nil {
		return invalid("Consume: handler must not be nil")
	}
	if cfg.hasBatchOptions() {
		return invalid("Consume: MaxBatchRecords and MaxBatchWait apply only to ConsumeBatches")
	}
	return c.consume(ctx, cfg, func(ctx context.Context, records []*Record, failures int) error {
		return handler(ctx, records[0].forHandler(failures))
	})
}

// A callFunc passes records to the application's handler. They have failed so many times before.
type callFunc func(ctx context.Context, records []*Record, failures int) error

// forHandler returns a copy of r, because a handler may modify it.
func (r *Record) forHandler(failures int) *Record {
	copied := *r
	copied.Failures = failures
	return &copied
}

func (c *Client) consume(ctx context.Context, cfg ConsumerConfig, handler callFunc) (err error) {
	if err := cfg.checkConsumeOptions(); err != nil {
		return err
	}
	k, err := c.newConsumer(cfg)
	if err != nil {
		return err
	}
	defer func() {
		closeErr := k.Close(ctx)
		if closeErr != nil {
			err = errors.Join(err, closeErr)
		}
	}()

	h := &recordHandler{k: k, handler: handler}
	return h.run(ctx)
}

// hasConsumeOptions reports whether cfg sets a field that only Consume obeys.
func (cfg *ConsumerConfig) hasConsumeOptions() bool {
	return cfg.Concurrency != 0 || cfg.MaxAttempts != 0 || cfg.OnExhausted != 0 || cfg.HandlerTimeout != 0 || cfg.StopTimeout != 0
}

// hasHandler reports whether Consume drives k, rather than Records or Poll.
func (k *Consumer) hasHandler() bool { return k.cfg.Concurrency > 0 }

// checkConsumeOptions also applies their defaults.
func (cfg *ConsumerConfig) checkConsumeOptions() error {
	switch {
	case cfg.Commit != AutoCommit:
		return invalid("Consume: Commit must be AutoCommit")
	case cfg.Concurrency < 0, cfg.MaxAttempts < 0, cfg.HandlerTimeout < 0, cfg.StopTimeout < 0:
		return invalid("Consume: Concurrency, MaxAttempts, HandlerTimeout and StopTimeout must not be negative")
	case cfg.OnExhausted < ExhaustedDeadLetter, cfg.OnExhausted > ExhaustedStop:
		return invalid("OnExhausted: %d; must be ExhaustedDeadLetter, ExhaustedSkip or ExhaustedStop", cfg.OnExhausted)
	case cfg.OnExhausted != ExhaustedDeadLetter && cfg.MaxAttempts == 0:
		return invalid("OnExhausted: needs MaxAttempts")
	}
	cfg.Concurrency = cmp.Or(cfg.Concurrency, 1)
	cfg.StopTimeout = cmp.Or(cfg.StopTimeout, defaultStopTimeout)
	return nil
}

// A recordHandler is one call of Consume or ConsumeBatches.
type recordHandler struct {
	k         *Consumer
	handler   callFunc
	abandoned abandonedCalls
	fail      func(error) // stops Consume, which returns the first such error
}

var errConsumeStopped = &interruption{"the consumer stopped before the call finished", context.Canceled}

// run starts a turn whenever a slot is free and a partition is ready.
func (h *recordHandler) run(parent context.Context) error {
	k := h.k
	ctx, stop := context.WithCancel(parent)
	defer stop()
	callsCtx, interrupt := context.WithCancelCause(context.WithoutCancel(ctx))
	defer interrupt(nil)

	var turns sync.WaitGroup
	failed := make(chan error, 1)
	h.fail = func(err error) {
		trySend(failed, err)
		stop()
	}
	slots := make(chan struct{}, k.cfg.Concurrency)
	for ctx.Err() == nil {
		c, err := k.awaitTurn(ctx, slots)
		if err != nil && ctx.Err() == nil {
			h.fail(err)
		}
		if err != nil {
			break
		}
		t := &turn{recordHandler: h, cursor: c, batch: c.cur, ctx: ctx, callsCtx: callsCtx}
		turns.Go(func() {
			defer func() { <-slots }()
			if err := t.run(); err != nil {
				h.fail(err)
			}
		})
	}

	stop()
	deadline := time.AfterFunc(k.cfg.StopTimeout, func() { interrupt(errConsumeStopped) })
	defer deadline.Stop()
	turns.Wait()
	trySend(failed, nil)
	return <-failed
}

// awaitTurn takes a slot, and returns the cursor of a new turn. Its batch is in use until the turn is over.
func (k *Consumer) awaitTurn(ctx context.Context, slots chan<- struct{}) (*cursor, error) {
	select {
	case slots <- struct{}{}:
	case <-k.done:
	case <-ctx.Done():
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.beginReceive()
	c := &cursor{}
	began := k.beginTurn(ctx, c, true)
	k.endReceive(time.Now())
	if !began {
		return nil, cmp.Or(k.failure, ctx.Err())
	}
	k.running[c.cur.partition] = c
	return c, nil
}
