package auth

import "sync"

// cacheEntries is how many recently used entries a cache is sure to keep. It holds at most twice that.
const cacheEntries = 16384

// cache is a bounded map that approximates LRU with two generations. The zero value is empty.
type cache[K comparable, V any] struct {
	mu          sync.Mutex
	recent, old map[K]V
}

func (c *cache[K, V]) get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.recent[key]
	if !ok {
		if v, ok = c.old[key]; ok {
			c.putLocked(key, v)
		}
	}
	return v, ok
}

func (c *cache[K, V]) put(key K, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(key, v)
}

func (c *cache[K, V]) putLocked(key K, v V) {
	if c.recent == nil || len(c.recent) >= cacheEntries {
		c.old, c.recent = c.recent, map[K]V{}
	}
	c.recent[key] = v
}
