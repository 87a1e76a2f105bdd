package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"
)

// Records returns an iterator over the records of the assigned partitions. It waits for new records
// until ctx is done.
//
// Transient failures are logged and retried. A context error or a permanent failure is yielded
// once, with a nil record, and ends the iteration. Closing the consumer ends it without an error;
// closing the client may yield [ErrClosed]. After a context error or a break, another call
// continues with the next record.
//
// The caller owns the records and may keep them. However, a record shares memory with its batch,
// which can hold thousands of others, so copy any data that you retain for long.
func (k *Consumer) Records(ctx context.Context) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		for {
			r, err := k.next(ctx)
			switch {
			case errors.Is(err, ErrClosed) && !k.c.tasks.stopped():
				return
			case err != nil:
				yield(nil, err)
				return
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}

// Poll waits up to [ConsumerConfig.MaxWait] for a record, then returns at most limit of those that
// are available. If none arrives it returns no records and a nil error. limit must be positive.
// With [AutoCommit], the next call marks the returned records as processed.
//
// Poll fails with [ErrClosed] once the consumer is closed. See [Consumer.Records] for other errors
// and for how records share memory.
func (k *Consumer) Poll(ctx context.Context, limit int) ([]*Record, error) {
	if limit < 1 {
		return nil, invalid("Poll: %d records; must be at least 1", limit)
	}
	waiting, cancel := context.WithTimeout(ctx, k.cfg.MaxWait)
	defer cancel()
	first, err := k.next(waiting)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, ctx.Err() // nil if only MaxWait has passed
	}
	if err != nil {
		return nil, err
	}
	list := append(make([]*Record, 0, min(limit, 1024)), first)
	for len(list) < limit {
		k.mu.Lock()
		r, err := k.nextRecord(ctx, false)
		k.mu.Unlock()
		if r == nil || err != nil {
			break // the next call returns the error
		}
		list = append(list, r)
	}
	return list, nil
}

// next marks all returned records as processed, and waits for the next one.
func (k *Consumer) next(ctx context.Context) (*Record, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.receiving {
		return nil, invalid("Records or Poll: another goroutine is already receiving records")
	}
	k.beginReceive()
	k.markProcessed(&k.cursor)
	now := time.Now()
	if k.turnIsOver(now) {
		k.endTurn(&k.cursor)
	}
	r, err := k.nextRecord(ctx, true)
	if r == nil || k.turnBegan.After(now) { // it may have waited
		now = time.Now()
	}
	k.endReceive(now)
	return r, err
}

// turnIsOver reports whether the current batch must let other partitions go first. The caller holds mu.
func (k *Consumer) turnIsOver(now time.Time) bool {
	return k.cur != nil && k.isBehind(now) && now.Sub(k.turnBegan) >= turnLength
}

// beginReceive records that the application is asking for records. The caller holds mu.
func (k *Consumer) beginReceive() {
	k.receiving = true
	if k.idle {
		trySend(k.rejoin, struct{}{})
	}
}

// endReceive starts the time that MaxIdle limits. The caller holds mu.
func (k *Consumer) endReceive(now time.Time) {
	k.receiving = false
	k.lastReceive = now
}

// markProcessed marks all records that c has returned as processed. The caller holds mu.
func (k *Consumer) markProcessed(c *cursor) {
	for i, b := range c.returned {
		switch {
		case b.span.retry:
			b.span.state = max(b.span.state, retryProcessed)
		case b.isHeld():
			b.partition.processed = b.next
		}
		k.finish(b)
		c.returned[i] = nil
	}
	c.returned = c.returned[:0]
	if b := c.cur; b != nil && b.returned > 0 && !b.span.retry && b.isHeld() {
		b.partition.processed = b.partition.returned
	}
}

// nextRecord returns the next record. Without wait, it returns nil if none has been fetched. The
// caller holds mu, which is released while waiting.
func (k *Consumer) nextRecord(ctx context.Context, wait bool) (*Record, error) {
	for {
		if k.cur != nil && !k.cur.isWanted() {
			k.leaveBatch(wait)
		}
		if err := cmp.Or(k.failure, ctx.Err()); err != nil {
			return nil, err
		}
		if k.cur != nil {
			return k.take(), nil
		}
		if !k.beginTurn(ctx, &k.cursor, wait) {
			return nil, cmp.Or(k.failure, ctx.Err())
		}
		k.restore(&k.cursor)
	}
}

// leaveBatch passes over the rest of the current batch, which is not wanted. processed reports whether
// its returned records are: Poll may still be collecting them. The caller holds mu.
func (k *Consumer) leaveBatch(processed bool) {
	b := k.cur
	k.cur = nil
	if processed || b.returned == 0 || !b.span.shortened {
		k.skip(b)
		return
	}
	b.next = b.span.next
	k.returned = append(k.returned, b)
}

// take returns the next record of the current batch. The caller holds Consumer.mu.
func (c *cursor) take() *Record {
	b := c.cur
	p := b.partition
	r := &b.records[b.returned]
	b.returned++
	end := r.Offset + 1
	if b.returned == len(b.records) {
		c.returned = append(c.returned, b)
		c.cur = nil
		end = b.next
	}
	if b.span.retry {
		b.span.state = retryReturned
		if p.owedRetries == nil {
			p.owedRetries = map[int64]*span{}
		}
		p.owedRetries[b.span.next] = b.span
	} else {
		p.returned = end
		p.owed = max(p.owed, end)
	}
	b.span.returned = p.returned
	return r
}

// begin makes b, which is wanted, the current batch of c. The caller holds mu.
func (k *Consumer) begin(c *cursor, b *fetchedBatch) {
	c.cur = b
	c.turnBegan = time.Now()
	k.served = b.response
	p := b.partition
	p.hadTurn = true
	if b.span.retry || b.returned > 0 {
		return
	}
	p.response = b.response
	if b.first < p.durable { // the group was reset, or the topic re-created
		p.durability = durability{}
	}
	p.attempted = min(p.attempted, b.first) // the broker has committed no further
	if p.returned == b.first {
		return
	}
	if b.first < p.returned || p.returned < 0 {
		p.committed, p.requested = -1, nil // the broker rewound the partition
	}
	// A commit may pass a gap before b only once the records before that gap are processed.
	isEarlier := func(other *fetchedBatch) bool { return other.partition == p && !other.span.retry && other.isHeld() }
	if b.first < p.returned || !slices.ContainsFunc(c.returned, isEarlier) {
		p.processed = b.first
	}
	p.returned = b.first
}

// isWanted reports whether the records of b should still be returned. The caller holds Consumer.mu.
func (b *fetchedBatch) isWanted() bool {
	return b.isHeld() && !b.response.discarded && b.response.pollSeq >= b.partition.minPollSeq
}

// isHeld reports whether the returned records of b can still be committed. After a rebalance, the next
// owner waits for that. The caller holds Consumer.mu.
func (b *fetchedBatch) isHeld() bool {
	return !b.response.revoked && !b.span.abandoned && b.partition.origin == b.response.origin
}

// finish records that b no longer delays the acknowledgement of its response. The caller holds mu.
func (k *Consumer) finish(b *fetchedBatch) {
	p := b.partition
	s := b.response.origin.src
	b.response.unprocessed--
	b.span.unprocessed--
	p.buffered -= b.memory
	if p.buffered == 0 {
		p.hadTurn = false
		s.overtakeAt = time.Time{}
	}
	if b.response.unprocessed == 0 {
		s.signal()
	}
}

// skip passes over the rest of b, which is not wanted. The caller holds mu.
func (k *Consumer) skip(b *fetchedBatch) {
	if b.span.shortened {
		k.finish(b)
	} else {
		k.drop(b)
	}
}

// drop discards the rest of b, so its response must not be acknowledged. Later responses lose the
// partition too, because committing them would skip b. The caller holds mu.
func (k *Consumer) drop(b *fetchedBatch) {
	pending := b.response.origin.pending
	if i := slices.Index(pending, b.response); i >= 0 && !b.span.retry {
		abandonSpans(pending[i+1:], b.partition)
	}
	b.response.incomplete = true
	k.finish(b)
}
