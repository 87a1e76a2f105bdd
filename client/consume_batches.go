package client

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const defaultMaxBatchRecords = 500

// ConsumeBatches is like [Client.Consume], but each call gets up to cfg.MaxBatchRecords consecutive records
// of one partition. They are committed after handler has returned nil.
//
// A partition that has fewer records waits up to cfg.MaxBatchWait for more. The wait ends early once the
// partition has 16 MiB, or the member has 8 times cfg.MaxBytes from its broker. Records that still wait at
// a stop or a rebalance are delivered again.
//
// A failed batch is retried whole. Before anything is skipped or dead-lettered, its records are passed
// again one by one.
func (c *Client) ConsumeBatches(ctx context.Context, cfg ConsumerConfig, handler func(context.Context, []*Record) error) error {
	if handler == nil || cfg.MaxBatchRecords < 0 || cfg.MaxBatchWait < 0 {
		return invalid("ConsumeBatches: handler must not be nil, and MaxBatchRecords and MaxBatchWait must not be negative")
	}
	cfg.MaxBatchRecords = cmp.Or(cfg.MaxBatchRecords, defaultMaxBatchRecords)
	return c.consume(ctx, cfg, func(ctx context.Context, records []*Record, failures int) error {
		copies := make([]*Record, len(records))
		for i, r := range records {
			copies[i] = r.forHandler(failures)
		}
		return handler(ctx, copies)
	})
}

func (cfg *ConsumerConfig) hasBatchOptions() bool {
	return cfg.MaxBatchRecords != 0 || cfg.MaxBatchWait != 0
}

// takesBatches reports whether a call can get several records.
func (k *Consumer) takesBatches() bool { return k.cfg.MaxBatchRecords > 1 }

// isGathering reports whether p waits for more records, and starts that wait if it has just begun to. The
// records stay in its queue, so that commits, checks and releases treat them like any others. The caller
// holds mu.
func (k *Consumer) isGathering(p *partitionState) bool {
	if k.cfg.MaxBatchWait == 0 || len(p.queue) == 0 || k.running[p] != nil {
		return false
	}
	first := p.queue[0]
	isRetry := first.span.retry || !p.attempts.first.IsZero() || p.singleCalls > 0
	isFull := p.queued >= k.cfg.MaxBatchRecords || p.buffered >= maxQueuedMemory
	if isRetry || isFull {
		return false
	}
	if p.gatherUntil.IsZero() {
		p.gatherUntil = time.Now().Add(k.cfg.MaxBatchWait)
	}
	return time.Until(p.gatherUntil) > 0 && !first.response.origin.src.isFull()
}

// callLimit returns the most records for the call whose history p has just begun. The caller holds mu.
func (k *Consumer) callLimit(p *partitionState) int {
	if p.singleCalls > 0 {
		return 1
	}
	return cmp.Or(p.attempts.records, k.cfg.MaxBatchRecords)
}

// takeMore extends records, which holds the record that c has just returned, to at most limit. The caller
// holds mu.
func (k *Consumer) takeMore(c *cursor, records []*Record, limit int) []*Record {
	b := c.latest()
	p := b.partition
	memory := b.memory
	for len(records) < limit {
		if c.cur == nil {
			if memory >= maxQueuedMemory || !b.isContinuedInQueue() {
				break
			}
			b = k.pop(p)
			if len(p.queue) == 0 {
				k.waiting = slices.DeleteFunc(k.waiting, func(other *partitionState) bool { return other == p })
			}
			if b.records == nil {
				b.records = b.decodeAgain()
			}
			memory += b.memory
			k.begin(c, b)
		}
		records = append(records, c.take())
	}
	return records
}

// isContinuedInQueue reports whether the next batch of b's partition may share a call with b. A redelivery
// goes alone, and a seek may have rewound the partition. The caller holds Consumer.mu.
func (b *fetchedBatch) isContinuedInQueue() bool {
	queue := b.partition.queue
	if len(queue) == 0 || b.span.retry || queue[0].span.retry {
		return false
	}
	return queue[0].isWanted() && queue[0].first >= b.next
}
