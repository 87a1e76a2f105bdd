package client

import (
	"context"
	"errors"
	"iter"
	"time"
)

// Records iterates over the records of the assigned partitions until ctx is done:
//
//	for rec, err := range consumer.Records(ctx) { … }
//
// Unreachable brokers are logged and retried. A context error or a permanent broker error is
// yielded once, with a nil record, and ends the iteration. Closing the consumer ends it without an
// error.
//
// The caller owns the records and may keep them. However, a record shares memory with its batch,
// which can hold thousands of others, so copy any data that you retain for long.
func (k *Consumer) Records(ctx context.Context) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		for {
			r, err := k.next(ctx)
			switch {
			case errors.Is(err, ErrClosed) && !k.c.tasks.ended():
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

// Poll waits up to MaxWait for a record, then returns the available records, limited to most. If
// none arrive it returns no records and a nil error. With [AutoCommit], the next call marks these
// records as processed. See [Consumer.Records] for errors and memory sharing.
func (k *Consumer) Poll(ctx context.Context, most int) ([]*Record, error) {
	if most < 1 {
		return nil, invalid("Poll: %d records; must be at least 1", most)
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
	list := append(make([]*Record, 0, min(most, 1024)), first)
	for len(list) < most {
		k.mu.Lock()
		r, err := k.hand(ctx, false)
		if r == nil || err != nil {
			break // the error comes again with the next call
		}
		list = append(list, r)
	}
	return list, nil
}

// next is the next record. To ask for it says that those before it are done with.
func (k *Consumer) next(ctx context.Context) (*Record, error) {
	k.mu.Lock()
	if k.taking {
		k.mu.Unlock()
		return nil, invalid("Records or Poll: another goroutine is already receiving records")
	}
	k.taking = true
	if k.away {
		select {
		case k.back <- struct{}{}:
		default:
		}
	}
	k.follow()
	r, err := k.hand(ctx, true)
	k.mu.Lock()
	k.taking, k.took = false, time.Now()
	k.mu.Unlock()
	return r, err
}

// follow notes that the caller is done with all that was handed out. The caller holds mu.
func (k *Consumer) follow() {
	for i, c := range k.given {
		switch {
		case c.retry:
			c.span.state = max(c.span.state, retryFollowed)
		case c.isWanted():
			c.place.followed = c.next
		}
		k.finish(c)
		k.given[i] = nil
	}
	k.given = k.given[:0]
	if c := k.cur; c != nil && c.at > 0 && !c.retry && c.isWanted() {
		c.place.followed = c.place.handed
	}
}

// hand hands out the next record. Without wait it returns nil when none has been fetched. The caller holds mu, which is released.
func (k *Consumer) hand(ctx context.Context, wait bool) (*Record, error) {
	for {
		if c := k.cur; c != nil && !c.isWanted() {
			k.drop(c)
			k.cur = nil
		} else if c != nil {
			if k.failure != nil || ctx.Err() != nil {
				break
			}
			r := &c.records[c.at]
			if c.at++; c.at == len(c.records) {
				k.given, k.cur = append(k.given, c), nil
			}
			switch {
			case c.retry:
				c.span.state = retryHanded
				if c.place.owedRetries == nil {
					c.place.owedRetries = map[int64]*span{}
				}
				c.place.owedRetries[c.span.next] = c.span
			case k.cur == nil:
				c.place.handed, c.place.owed = c.next, max(c.place.owed, c.next)
			default:
				c.place.handed, c.place.owed = r.Offset+1, max(c.place.owed, r.Offset+1)
			}
			k.mu.Unlock()
			return r, nil
		}
		reading := k.reading > 0
		k.mu.Unlock()
		var c *chunk
		if !wait && !reading {
			return nil, nil
		}
		select {
		case c = <-k.feed:
		case <-k.read:
			k.mu.Lock()
			continue
		case <-k.ends:
		case <-ctx.Done():
		}
		k.mu.Lock()
		if c == nil {
			break
		}
		k.begin(c)
	}
	err := k.failure
	k.mu.Unlock()
	if err == nil {
		err = ctx.Err()
	}
	return nil, err
}

// begin makes c the chunk that is handed out. The caller holds mu.
func (k *Consumer) begin(c *chunk) {
	k.cur = c
	p := c.place
	if c.retry || !c.isWanted() {
		return
	}
	p.from = c.from
	if c.first < p.durable { // the group was reset, or the topic re-created
		p.durability = durability{}
	}
	if p.handed == c.first {
		return
	}
	if c.first < p.handed || p.handed < 0 {
		p.committed, p.asked = -1, nil // it was taken back to there
	}
	p.handed, p.followed = c.first, c.first
}

// isWanted tells whether the records of c are still to be handed out. The caller holds Consumer.mu.
func (c *chunk) isWanted() bool {
	return !c.from.dead && !c.span.gone && c.place.giver == c.from.giver && c.tick >= c.place.void
}

// finish notes that c is consumed. The caller holds mu.
func (k *Consumer) finish(c *chunk) {
	if c.from.left--; c.from.left == 0 {
		c.from.giver.src.signal()
	}
}

// drop leaves out what was not handed out of c: the answer must not be acked. The caller holds mu.
func (k *Consumer) drop(c *chunk) {
	c.from.spoiled = true
	k.finish(c)
}
