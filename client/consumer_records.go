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
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			return nil, nil
		}
		return nil, err
	}
	list := append(make([]*Record, 0, min(limit, 1024)), first)
	for len(list) < limit {
		k.mu.Lock()
		r, err := k.nextRecord(ctx, false)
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
	if k.receiving {
		k.mu.Unlock()
		return nil, invalid("Records or Poll: another goroutine is already receiving records")
	}
	k.receiving = true
	if k.idle {
		trySend(k.rejoin, struct{}{})
	}
	k.markProcessed()
	r, err := k.nextRecord(ctx, true)
	k.mu.Lock()
	k.receiving, k.lastReceive = false, time.Now()
	k.mu.Unlock()
	return r, err
}

// markProcessed marks all returned records as processed. The caller holds mu.
func (k *Consumer) markProcessed() {
	for i, b := range k.returned {
		switch {
		case b.retry:
			b.span.state = max(b.span.state, retryProcessed)
		case b.isHeld():
			b.partition.processed = b.next
		}
		k.finish(b)
		k.returned[i] = nil
	}
	k.returned = k.returned[:0]
	if b := k.cur; b != nil && b.returned > 0 && !b.retry && b.isHeld() {
		b.partition.processed = b.partition.returned
	}
}

// nextRecord returns the next record. Without wait, it returns nil if none has been fetched. The
// caller holds mu, and nextRecord releases it.
func (k *Consumer) nextRecord(ctx context.Context, wait bool) (*Record, error) {
	for {
		if b := k.cur; b != nil && !b.isWanted() {
			k.cur = nil
			k.skip(b, wait)
		} else if b != nil {
			if k.failure != nil || ctx.Err() != nil {
				break
			}
			r := &b.records[b.returned]
			if b.returned++; b.returned == len(b.records) {
				k.returned, k.cur = append(k.returned, b), nil
			}
			switch {
			case b.retry:
				b.span.state = retryReturned
				if b.partition.owedRetries == nil {
					b.partition.owedRetries = map[int64]*span{}
				}
				b.partition.owedRetries[b.span.next] = b.span
			case k.cur == nil:
				b.partition.returned, b.partition.owed = b.next, max(b.partition.owed, b.next)
			default:
				b.partition.returned, b.partition.owed = r.Offset+1, max(b.partition.owed, r.Offset+1)
			}
			b.span.returned = b.partition.returned
			k.mu.Unlock()
			return r, nil
		}
		reading := k.decoding > 0
		k.mu.Unlock()
		var b *fetchedBatch
		if !wait && !reading {
			return nil, nil
		}
		select {
		case b = <-k.feed:
		case <-k.decoded:
			k.mu.Lock()
			continue
		case <-k.done:
		case <-ctx.Done():
		}
		k.mu.Lock()
		if b == nil {
			break
		}
		k.begin(b)
	}
	err := k.failure
	k.mu.Unlock()
	return nil, cmp.Or(err, ctx.Err())
}

// begin makes b the current batch. The caller holds mu.
func (k *Consumer) begin(b *fetchedBatch) {
	k.cur = b
	p := b.partition
	if b.retry || !b.isWanted() {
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
	p.returned, p.processed = b.first, b.first
}

// isWanted reports whether the records of b should still be returned. The caller holds Consumer.mu.
func (b *fetchedBatch) isWanted() bool {
	return b.isHeld() && !b.response.discarded && b.pollSeq >= b.partition.minPollSeq
}

// isHeld reports whether the returned records of b can still be committed. After a rebalance, the next
// owner waits for that. The caller holds Consumer.mu.
func (b *fetchedBatch) isHeld() bool {
	return !b.response.revoked && !b.span.abandoned && b.partition.origin == b.response.origin
}

// finish records that b no longer delays the acknowledgement of its response. The caller holds mu.
func (k *Consumer) finish(b *fetchedBatch) {
	if b.response.unprocessed--; b.response.unprocessed == 0 {
		b.response.origin.src.signal()
	}
}

// skip passes over the rest of b, which is not wanted. processed reports whether its returned records
// are: Poll may still be collecting them. The caller holds mu.
func (k *Consumer) skip(b *fetchedBatch, processed bool) {
	switch {
	case !b.span.shortened:
		k.drop(b)
	case processed || b.returned == 0:
		k.finish(b)
	default:
		b.next = b.span.next
		k.returned = append(k.returned, b)
	}
}

// drop discards the rest of b, so its response must not be acknowledged. Later responses lose the
// partition too, because committing them would skip b. The caller holds mu.
func (k *Consumer) drop(b *fetchedBatch) {
	pending := b.response.origin.pending
	if i := slices.Index(pending, b.response); i >= 0 && !b.retry {
		abandonSpans(pending[i+1:], b.partition)
	}
	b.response.incomplete = true
	k.finish(b)
}
