package producing

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// A write of several records may span partitions and leaders, so it cannot join an attempt for one
// leader. A request that has such a batch is written like this (P18):
//
//  1. Writes that share an order key, directly or through other writes, form a sequence.
//  2. In a sequence, each batch is one step, and so is each run of single records between batches. A step
//     starts when the previous one is stored.
//  3. Sequences run concurrently. Those without a batch still travel together.
//
// A client thus pays a commit for each batch of a key, but only one round trip for all of them.

func (w *independentWrite) isBatch() bool { return len(w.records) > 1 }

func (p *Producer) writeWithBatches(ctx context.Context, writes []*independentWrite, ordered bool, deadline time.Time) {
	for _, w := range writes {
		if w.in.IdempotencyKey == "" {
			w.in.IdempotencyKey = core.NewIdempotencyKey() // the steps retry
		}
	}
	var singles []*independentWrite
	var running sync.WaitGroup
	for _, sequence := range sequences(writes, ordered) {
		if slices.ContainsFunc(sequence, (*independentWrite).isBatch) {
			running.Go(func() { p.writeSequence(ctx, sequence, ordered, deadline) })
		} else {
			singles = append(singles, sequence...)
		}
	}
	p.writeByLeader(ctx, singles, ordered, deadline)
	running.Wait()
}

// sequences is step 1. Each sequence is in request order.
func sequences(writes []*independentWrite, ordered bool) [][]*independentWrite {
	parent := make([]int, len(writes)) // a union-find forest of indexes into writes
	root := func(i int) int {
		for parent[i] != i {
			i = parent[i]
		}
		return i
	}
	latest := map[orderKey]int{}
	for i, w := range writes {
		parent[i] = i
		for record := range w.records {
			key := w.orderKey(record, ordered)
			if earlier, found := latest[key]; found {
				parent[root(earlier)] = i
			}
			latest[key] = i
		}
	}

	byRoot := make([][]*independentWrite, len(writes))
	for i, w := range writes {
		last := root(i)
		byRoot[last] = append(byRoot[last], w)
	}
	return slices.DeleteFunc(byRoot, func(sequence []*independentWrite) bool { return sequence == nil })
}

// writeSequence is step 2. It starts no step in the second half of its time, because the deadline would
// leave that step's outcome unknown. The remaining writes keep errNotAttempted.
func (p *Producer) writeSequence(ctx context.Context, rest []*independentWrite, ordered bool, deadline time.Time) {
	lastStart := deadline.Add(-p.cfg.Coalescer.cfg.ProduceTimeout / 2)
	for len(rest) > 0 && time.Now().Before(lastStart) {
		step := rest
		if nextBatch := slices.IndexFunc(rest, (*independentWrite).isBatch); nextBatch >= 0 {
			step = rest[:max(nextBatch, 1)]
		}
		rest = rest[len(step):]

		if step[0].isBatch() {
			p.retryAlone(ctx, step[0], newWriteDeadline(deadline))
		} else {
			p.writeByLeader(ctx, step, ordered, deadline)
		}
		if slices.ContainsFunc(step, func(w *independentWrite) bool { return blocksSuccessors(w.err) }) {
			return
		}
	}
}
