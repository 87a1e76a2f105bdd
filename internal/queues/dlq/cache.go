package dlq

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// grantBytes is the unit in which an index gets memory. The first is always granted, so that every
	// request makes progress.
	grantBytes = 8 << 10
	// idleTime is how long an unused index is kept.
	idleTime = 10 * time.Minute
)

// cache keeps indexes within a pool, and evicts the least recently used.
type cache struct {
	memory *fair.Pool

	mu    sync.Mutex
	slots map[slotKey][]*slot
}

type slotKey struct {
	log        topology.LogID
	queue      string
	withClosed bool
}

// slot is a cached index.
type slot struct {
	key   slotKey
	owner string        // the principal that is charged
	lock  chan struct{} // guards index
	index index

	// The cache's mutex guards the rest.
	from, limit topology.Offset // of index, when it was last released
	granted     int64
	users       int
	usedAt      time.Time
}

func newCache(bytes int64) *cache {
	return &cache{memory: fair.NewPool("dead_letter_index_bytes", bytes), slots: map[slotKey][]*slot{}}
}

// with calls fn with exclusive use of an index that covers an offset, or did so when it was last used.
func (c *cache) with(ctx context.Context, key slotKey, principal string, at topology.Offset, fn func(*index) error) error {
	s := c.pin(key, principal, at)
	defer c.unpin(s)
	select {
	case s.lock <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("%w: other requests are reading these dead letters", topology.ErrUnavailable)
	}
	defer func() { <-s.lock }()
	err := fn(&s.index)

	c.mu.Lock()
	defer c.mu.Unlock()
	s.limit = s.index.limit
	if spare := s.granted - s.index.bytes - grantBytes; spare > 0 {
		c.memory.Release(s.owner, spare)
		s.granted -= spare
	}
	return err
}

func (c *cache) pin(key slotKey, principal string, at topology.Offset) *slot {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.slots[key] {
		if s.from <= at && at < s.limit {
			s.users++
			return s
		}
	}
	c.makeSpace(grantBytes)
	c.memory.Charge(principal, grantBytes)
	s := &slot{key: key, owner: principal, lock: make(chan struct{}, 1), from: at, limit: noEnd, granted: grantBytes, users: 1}
	s.index = index{queue: key.queue, withClosed: key.withClosed, from: at, fits: func(bytes int64) bool { return c.grow(s, bytes) }}
	s.index.reset()
	c.slots[key] = append(c.slots[key], s)
	return s
}

func (c *cache) unpin(s *slot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.users--
	s.usedAt = time.Now()
}

// grow reports whether the index of s may have a size. One index may use a quarter of the pool.
func (c *cache) grow(s *slot, bytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if bytes <= s.granted {
		return true
	}
	more := max(grantBytes, bytes-s.granted, s.granted/8)
	if s.granted+more > c.memory.Limit()/4 {
		return false
	}
	c.makeSpace(more)
	if c.memory.Reserve(s.owner, more) != nil {
		return false
	}
	s.granted += more
	return true
}

// makeSpace evicts unused indexes until n more bytes fit. The caller holds mu.
func (c *cache) makeSpace(n int64) {
	for c.memory.Used()+n > c.memory.Limit() {
		var oldest *slot
		for _, slots := range c.slots {
			for _, s := range slots {
				isOlder := oldest == nil || s.usedAt.Before(oldest.usedAt)
				if s.users == 0 && isOlder {
					oldest = s
				}
			}
		}
		if oldest == nil {
			return
		}
		c.evict(oldest)
	}
}

// expire evicts the indexes that have been unused for idleTime.
func (c *cache) expire(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, slots := range c.slots {
		for _, s := range slices.Clone(slots) {
			if s.users == 0 && now.Sub(s.usedAt) > idleTime {
				c.evict(s)
			}
		}
	}
}

// evict requires mu.
func (c *cache) evict(s *slot) {
	c.memory.Release(s.owner, s.granted)
	c.slots[s.key] = slices.DeleteFunc(c.slots[s.key], func(other *slot) bool { return other == s })
	if len(c.slots[s.key]) == 0 {
		delete(c.slots, s.key)
	}
}
