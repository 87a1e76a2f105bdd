package queues

import (
	"context"
	"sync"
	"time"
)

const (
	maxBatchItems = 32
	// batchTimeout bounds how long one unavailable partition delays the others of a batch.
	batchTimeout = time.Second
)

// A batcher combines requests that are frequent but not urgent, because a call to a peer costs far more than
// the work that they ask for. A batch is only a shortcut: after any failure, each request runs by itself,
// and so gets its own retries and its own error. It is safe for concurrent use.
type batcher[Key comparable, In, Out any] struct {
	linger time.Duration
	// run returns a result for each item, or an error. It must be safe to repeat.
	run func(context.Context, Key, []In) ([]Out, error)

	mu   sync.Mutex
	open map[Key]*batch[In, Out]
}

type batch[In, Out any] struct {
	items   []In
	results []Out // nil after a failure; set before done is closed
	done    chan struct{}
}

// do adds an item to a batch, and returns false if that has failed. The first item's caller runs the batch,
// and finishes it even if its own context ends.
func (b *batcher[Key, In, Out]) do(ctx context.Context, key Key, item In) (none Out, ok bool) {
	joined, index := b.join(key, item)
	if index == 0 {
		time.Sleep(b.linger)
		b.send(context.WithoutCancel(ctx), key, joined)
	}
	<-joined.done
	if joined.results == nil {
		return none, false
	}
	return joined.results[index], true
}

func (b *batcher[Key, In, Out]) join(key Key, item In) (_ *batch[In, Out], index int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open == nil {
		b.open = map[Key]*batch[In, Out]{}
	}
	joined := b.open[key]
	if joined == nil || len(joined.items) == maxBatchItems {
		joined = &batch[In, Out]{done: make(chan struct{})}
		b.open[key] = joined
	}
	joined.items = append(joined.items, item)
	return joined, len(joined.items) - 1
}

func (b *batcher[Key, In, Out]) send(ctx context.Context, key Key, closing *batch[In, Out]) {
	defer close(closing.done)
	b.mu.Lock()
	if b.open[key] == closing {
		delete(b.open, key)
	}
	b.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	results, err := b.run(ctx, key, closing.items)
	if err == nil && len(results) == len(closing.items) {
		closing.results = results
	}
}
