package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"
)

// Consume joins a group, and calls handler for each record, one at a time. A record is committed after
// handler has returned nil for it, so cfg.Commit must be [AutoCommit].
//
// After an error, Consume logs it and calls handler again with the same record, without limit. The delay
// doubles from 100 ms to 2 seconds. Records thus keep their order, but the member's other partitions wait
// too. To skip a record, return nil. To handle partitions concurrently, call Consume several times.
//
// When ctx is done or a failure is permanent, Consume waits for handler, commits, leaves the group and
// returns that error.
func (c *Client) Consume(ctx context.Context, cfg ConsumerConfig, handler func(context.Context, *Record) error) (err error) {
	if handler == nil || cfg.Commit != AutoCommit {
		return invalid("Consume: handler must not be nil, and Commit must be AutoCommit")
	}
	k, err := c.Consumer(cfg)
	if err != nil {
		return err
	}
	defer func() {
		closeErr := k.Close(ctx)
		if closeErr != nil {
			err = errors.Join(err, closeErr)
		}
	}()

	log := cmp.Or(c.cfg.Logger, slog.Default())
	retries := backoff{initial: 100 * time.Millisecond}
	for {
		r, err := k.next(ctx)
		if err != nil {
			return err
		}
		attempt := *r // the handler may modify it
		err = handler(ctx, &attempt)
		if err == nil {
			retries.reset()
			continue
		}
		k.putBack()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		log.Warn("failed to handle a record; will retry", "group", cfg.Group, "topic", r.Topic, "partition", r.Partition,
			"offset", r.Offset, "attempt", retries.failures+1, "error", err)
		_ = retries.wait(ctx, nil) // next reports the end of ctx
	}
}

// putBack undoes the last call of next. The record is returned again, unless the member loses it first.
func (k *Consumer) putBack() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cur == nil { // it was the last of its batch
		k.cur = k.returned[0]
		k.returned = k.returned[:0]
	}
	b := k.cur
	p := b.partition
	b.returned--
	if b.retry {
		b.span.state = retryFetched
		delete(p.owedRetries, b.span.next)
	} else {
		end := b.first
		if b.returned > 0 {
			end = b.records[b.returned-1].Offset + 1
		}
		b.span.returned = end
		p.returned = end
		p.owed = min(p.owed, end)
	}
	if b.pollSeq < p.minPollSeq { // the release of its partition has left this record out
		k.discardAllLocked()
	}
}
