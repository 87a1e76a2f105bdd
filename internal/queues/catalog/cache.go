package catalog

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// MaxCached is the number of queues that a Cache should be able to hold.
	MaxCached = 10_000

	refreshInterval = time.Second
	// refreshPatience is how long requests wait for a refresh before they use the old definition.
	refreshPatience = 200 * time.Millisecond
	maxUnused       = 10 * time.Minute
)

// Loader asks a queue's coordinator for its definition, and fails with topology.ErrUnknownGroup if there is none.
type Loader func(ctx context.Context, name string) (*topology.Queue, error)

// Cache keeps definitions at any broker, so that requests that need one neither call the coordinator each
// time nor depend on it (Q8). It never caches an absence. It is safe for concurrent use.
type Cache struct {
	slots *fair.Pool // one for each entry, charged to the queue's creator
	start func(func(context.Context)) bool

	mu        sync.Mutex
	entries   map[string]*cached
	forgotten uint64 // counts the calls of Forget, so that a load can tell that it may be outdated
}

type cached struct {
	queue   *topology.Queue
	creator string    // that the entry is charged to
	checked time.Time // when the last refresh ended
	// refresh is nil unless one is in progress. It is closed when that ends, or after refreshPatience.
	refresh <-chan struct{}
}

// NewCache returns an empty Cache. start runs a task in the background, or returns false at shutdown.
func NewCache(slots *fair.Pool, start func(func(context.Context)) bool) *Cache {
	return &Cache{slots: slots, start: start, entries: map[string]*cached{}}
}

// Get returns a definition without its topics, tags and Kafka configs. It must not be modified.
func (c *Cache) Get(ctx context.Context, name string, load Loader) (*topology.Queue, error) {
	queue, pending := c.lookUp(name, load)
	if pending != nil {
		select {
		case <-pending:
		case <-ctx.Done():
		}
		queue, _ = c.lookUp(name, load)
	}
	if queue != nil {
		return queue, nil
	}
	return c.add(ctx, name, load)
}

// lookUp returns the cached definition or nil. If that is old, it also returns its refresh.
func (c *Cache) lookUp(name string, load Loader) (*topology.Queue, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[name]
	if e == nil {
		return nil, nil
	}
	if e.refresh == nil && time.Since(e.checked) >= refreshInterval {
		patience, end := context.WithTimeout(context.Background(), refreshPatience)
		e.refresh = patience.Done()
		c.start(func(ctx context.Context) { // at shutdown, the patience merely runs out
			defer end()
			c.reload(ctx, e, load)
		})
	}
	return e.queue, e.refresh
}

// reload keeps the old definition if the coordinator does not respond.
func (c *Cache) reload(ctx context.Context, e *cached, load Loader) {
	queue, err := load(ctx, e.queue.Name) // only this task changes e.queue
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		e.queue = trimmed(queue)
	} else if errors.Is(err, topology.ErrUnknownGroup) {
		c.remove(e)
	}
	e.checked = time.Now()
	e.refresh = nil
}

func (c *Cache) add(ctx context.Context, name string, load Loader) (*topology.Queue, error) {
	c.mu.Lock()
	forgottenBefore := c.forgotten
	c.mu.Unlock()
	queue, err := load(ctx, name)
	if err != nil {
		return nil, err
	}
	queue = trimmed(queue)

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.forgotten != forgottenBefore || c.entries[name] != nil {
		return queue, nil
	}
	if err := c.slots.Reserve(queue.Creator, 1); err == nil {
		c.entries[queue.Name] = &cached{queue: queue, creator: queue.Creator, checked: time.Now()}
	}
	return queue, nil
}

// trimmed returns a copy of q without the parts that can be large.
func trimmed(q *topology.Queue) *topology.Queue {
	small := *q
	small.Topics = nil
	small.KafkaConfigs = nil
	if q.SQS != nil {
		sqs := *q.SQS
		sqs.Tags = nil
		small.SQS = &sqs
	}
	return &small
}

// Forget makes the next Get of a name ask the coordinator.
func (c *Cache) Forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgotten++
	if e := c.entries[name]; e != nil {
		c.remove(e)
	}
}

// Expire removes the definitions that have not been used for a while.
func (c *Cache) Expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.entries {
		if time.Since(e.checked) > maxUnused {
			c.remove(e)
		}
	}
}

func (c *Cache) remove(e *cached) {
	if c.entries[e.queue.Name] == e {
		delete(c.entries, e.queue.Name)
		c.slots.Release(e.creator, 1)
	}
}
