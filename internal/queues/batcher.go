package queues

import (
	"context"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// batchTimeout bounds how long one unavailable partition delays the others of a batch.
const batchTimeout = time.Second

// A batcher combines requests that are frequent but not urgent, because a call to a peer costs far more than
// the work that they ask for. It is safe for concurrent use.
//
// The batches of a key run one at a time, as in a group commit. When peers are slow, the batches therefore
// grow and the calls become fewer. Whatever follows a failed batch must also make a bounded number of calls
// at once. A call for each item would overload the peers enough to fail the next batch too, and so forever.
type batcher[Key comparable, In, Out any] struct {
	tasks   *tasks
	linger  time.Duration // how long the first item of a batch waits for others
	timeout time.Duration // from the first item to the results
	maxSize int           // of a batch with several items
	// run returns a result for each item, or an error.
	run func(context.Context, Key, []In) ([]Out, error)

	mu   sync.Mutex
	last map[Key]*batch[In, Out] // until it is done
}

type batch[In, Out any] struct {
	// batcher.mu guards these until isClosed is set.
	items    []In
	size     int
	isClosed bool

	done    chan struct{} // closed once results or err is set
	results []Out
	err     error
}

// add puts an item into a batch. It returns the function that waits for the item's result.
func (b *batcher[Key, In, Out]) add(key Key, item In, size int) (result func() (Out, error)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	joined := b.last[key]
	if joined == nil || joined.isClosed || joined.size+size > b.maxSize {
		joined = b.open(key)
	}
	index := len(joined.items)
	joined.items = append(joined.items, item)
	joined.size += size

	return func() (none Out, _ error) {
		<-joined.done
		if joined.err != nil {
			return none, joined.err
		}
		return joined.results[index], nil
	}
}

// open starts a key's next batch. It requires b.mu.
func (b *batcher[Key, In, Out]) open(key Key) *batch[In, Out] {
	previous := b.last[key]
	next := &batch[In, Out]{done: make(chan struct{})}
	isStarted := b.tasks.start(func(ctx context.Context) { b.send(ctx, key, previous, next) })
	if !isStarted {
		next.err = topology.ErrShuttingDown
		close(next.done)
		return next
	}
	if b.last == nil {
		b.last = map[Key]*batch[In, Out]{}
	}
	b.last[key] = next
	return next
}

func (b *batcher[Key, In, Out]) send(ctx context.Context, key Key, previous, next *batch[In, Out]) {
	defer close(next.done)
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	wait.Sleep(ctx, b.linger)
	if previous != nil {
		<-previous.done // its timeout ends first
	}
	b.mu.Lock()
	next.isClosed = true
	b.mu.Unlock()

	next.results, next.err = b.run(ctx, key, next.items)

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last[key] == next {
		delete(b.last, key)
	}
}
