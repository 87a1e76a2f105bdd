package client

import (
	"context"
	"slices"
	"time"
)

// A response can hold hours of work for a slow application. Partitions therefore take turns:
//
//  1. A batch goes from Consumer.feed to the queue of its partition, and from there to a cursor. An
//     application that keeps up takes each batch as it arrives, so the queues stay empty.
//  2. Once a response has been in use for shareAfter, all fetched batches are queued. A turn then ends
//     after turnLength, and the rest of its batch returns to the front of its queue.
//  3. The sources fetch the partitions that have nothing queued (consumer_overtake.go).
//
// A partition's batches leave its queue in the order in which they were fetched, one at a time.
// Consumer.mu guards all of this state.
const (
	// shareAfter exceeds the time in which a quick application drains a full response. Turns would cost
	// it memory and a second decoding.
	shareAfter = 2 * time.Second
	turnLength = 20 * time.Millisecond

	// maxQueuedMemory bounds the decoded records in the queues. Further batches wait as they were
	// stored, and are decoded again for their turns.
	maxQueuedMemory = 16 << 20
)

// A cursor holds the batches of the records that the application is working on. A consumer has one for
// Records and Poll, and one for each concurrent turn of Consume.
type cursor struct {
	cur       *fetchedBatch   // the batch whose records are being returned
	returned  []*fetchedBatch // fully returned, but not yet marked as processed
	turnBegan time.Time
}

// holds reports whether c has a batch that matches.
func (c *cursor) holds(match func(*fetchedBatch) bool) bool {
	if c.cur != nil && match(c.cur) {
		return true
	}
	return slices.ContainsFunc(c.returned, match)
}

// latest returns the batch of the record that c returned last, which must not be marked as processed.
func (c *cursor) latest() *fetchedBatch {
	if c.cur != nil {
		return c.cur
	}
	return c.returned[len(c.returned)-1]
}

// turnQueue holds the state of the turns.
type turnQueue struct {
	waiting      []*partitionState           // those with queued batches, in the order of their next turns
	running      map[*partitionState]*cursor // the concurrent turns
	queuedMemory int                         // of the decoded batches in the queues
	served       *pendingResponse            // the response of the latest turn
	starved      bool                        // a concurrent turn could start, but no partition is ready
}

// isInUse reports whether any cursor has a batch that matches.
func (k *Consumer) isInUse(match func(*fetchedBatch) bool) bool {
	for _, c := range k.running {
		if c.holds(match) {
			return true
		}
	}
	return k.cursor.holds(match)
}

// isBehind reports whether step 2 applies.
func (k *Consumer) isBehind(now time.Time) bool {
	return k.served != nil && k.served.unprocessed > 0 && now.Sub(k.served.received) >= shareAfter
}

// beginTurn gives c the next batch, and reports whether there was one. Without wait, it waits only for
// batches that have been fetched. It releases mu while it waits.
func (k *Consumer) beginTurn(ctx context.Context, c *cursor, wait bool) bool {
	sharing := wait && k.isBehind(time.Now())
	if sharing {
		k.requestOtherPartitions()
	}
	defer func() { k.starved = false }()

	for k.failure == nil && ctx.Err() == nil {
		feeding := k.decoding > 0
		needsAll := sharing || k.takesBatches()
		if needsAll && feeding {
			k.awaitBatch(ctx, time.Time{})
			continue
		}
		b, retryAt := k.dequeue()
		if b != nil {
			k.begin(c, b)
			return true
		}
		if !wait && !feeding {
			return false
		}
		if k.hasHandler() && !k.starved {
			k.starved = true
			k.signalSources()
		}
		k.awaitBatch(ctx, retryAt)
	}
	return false
}

// awaitBatch queues the next batch of the feed. It returns early if a turn may have become possible, and
// at the latest at until, unless that is zero. It releases mu while it waits.
func (k *Consumer) awaitBatch(ctx context.Context, until time.Time) {
	k.mu.Unlock()
	var timeout <-chan time.Time
	if !until.IsZero() {
		timeout = time.After(time.Until(until))
	}
	var b *fetchedBatch
	select {
	case b = <-k.feed:
	case <-k.progressed:
	case <-timeout:
	case <-k.done:
	case <-ctx.Done():
	}
	k.mu.Lock()
	if b != nil {
		k.enqueue(b, len(b.partition.queue))
	}
}

// enqueue inserts b into the queue of its partition at index.
func (k *Consumer) enqueue(b *fetchedBatch, index int) {
	p := b.partition
	if len(p.queue) == 0 {
		k.waiting = append(k.waiting, p)
	}
	p.queue = slices.Insert(p.queue, index, b)
	p.queued += b.count - b.returned

	exceedsLimit := k.queuedMemory > 0 && k.queuedMemory+b.memory > maxQueuedMemory
	if exceedsLimit && b.stored != nil {
		b.records = nil
	}
	if b.records != nil {
		k.queuedMemory += b.memory
	}
}

// pop removes the first batch from the queue of p. The caller updates k.waiting.
func (k *Consumer) pop(p *partitionState) *fetchedBatch {
	b := p.queue[0]
	p.queue[0] = nil
	p.queue = p.queue[1:]
	p.queued -= b.count - b.returned
	if b.records != nil {
		k.queuedMemory -= b.memory
	}
	return b
}

// dequeue returns a batch of the ready partition that has waited longest. If none is ready, it returns
// the time at which the next retry or gathered batch is due, or zero.
func (k *Consumer) dequeue() (_ *fetchedBatch, retryAt time.Time) {
	for i := 0; i < len(k.waiting); {
		p := k.waiting[i]
		k.skipUnwanted(p)
		if len(p.queue) == 0 {
			k.waiting = slices.Delete(k.waiting, i, i+1)
			continue
		}
		due := p.queue[0].notBefore
		if k.isGathering(p) {
			due = p.gatherUntil
		}
		switch {
		case k.running[p] != nil:
		case time.Until(due) <= 0:
			k.waiting = slices.Delete(k.waiting, i, i+1)
			b := k.pop(p)
			if len(p.queue) > 0 {
				k.waiting = append(k.waiting, p)
			}
			return b, time.Time{}
		case retryAt.IsZero() || due.Before(retryAt):
			retryAt = due
		}
		i++
	}
	return nil, retryAt
}

// skipUnwanted removes the unwanted batches from the front of the queue of p. The caller updates
// k.waiting.
func (k *Consumer) skipUnwanted(p *partitionState) {
	for len(p.queue) > 0 && !p.queue[0].isWanted() {
		k.skip(k.pop(p))
	}
}

// sweep is skipUnwanted for all partitions, so that a reset need not wait for their turns.
func (k *Consumer) sweep() {
	k.waiting = slices.DeleteFunc(k.waiting, func(p *partitionState) bool {
		k.skipUnwanted(p)
		return len(p.queue) == 0
	})
}

// endTurn returns the rest of the batch of c to its queue. The returned records must be marked as
// processed.
func (k *Consumer) endTurn(c *cursor) {
	if c.cur != nil {
		k.enqueue(c.cur, 0)
		c.cur = nil
	}
}

// restore decodes the batch of c again if its records were dropped in the queue. It releases mu
// meanwhile.
func (k *Consumer) restore(c *cursor) {
	b := c.cur
	if b.records != nil {
		return
	}
	k.mu.Unlock()
	records := b.decodeAgain()
	k.mu.Lock()
	b.records = records
}
