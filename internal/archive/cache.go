package archive

import (
	"context"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// minCharge bounds the number of entries, and with it that of concurrent requests.
	minCharge = 128 << 10
	// unreadGrace is how long a block that nobody reads keeps its place.
	unreadGrace = 2 * time.Second
	// failureTime is how long a failed download is reported instead of repeated.
	failureTime = time.Second
	// downloadTimeout is when a request that hangs is repeated.
	downloadTimeout = 20 * time.Second
	// crowdedDelay is when a reader that found no free space tries again.
	crowdedDelay = 20 * time.Millisecond
)

// cache downloads parts of objects in the background, and keeps them within a memory budget.
//
// An entry is charged to the principal that asked for it first. It may be replaced once a reader has
// reached its end or nobody has used it for unreadGrace. Plain LRU would let many readers replace each
// other's blocks before any is read. When nothing can be replaced, fair.Allows admits the principals
// that hold little, and the others wait.
type cache struct {
	cfg       *Config
	pool      *fair.Pool
	downloads chan *entry // holds every entry that the budget admits

	mu      sync.Mutex
	entries map[part]*entry
	crowded map[topology.LogID]bool // logs whose readers will be woken after crowdedDelay
}

// part names a block of an object, or its index if first is negative.
type part struct {
	log    topology.LogID
	object Object
	first  topology.Offset
}

type entry struct {
	part
	principal string
	charge    int64
	download  func(context.Context) ([]byte, error)
	done      chan struct{}

	// Under cache.mu.
	finished bool
	bytes    []byte // immutable
	err      error
	used     time.Time
	spent    bool // read to its end
	awaited  bool // a reader wants Config.Arrived
}

func newCache(cfg *Config) *cache {
	c := &cache{
		cfg: cfg, pool: fair.NewPool("archive_cache_bytes", cfg.CacheBytes), entries: map[part]*entry{}, crowded: map[topology.LogID]bool{},
		downloads: make(chan *entry, fair.Bound(cfg.CacheBytes)/min(minCharge, cfg.CacheBytes/2)+1),
	}
	c.pool.Register(cfg.Registerer)
	return c
}

// get returns the bytes of a part, or ErrPending and a channel that is closed when its download ends.
// The channel is nil if there was no space to begin one. A read-ahead takes only space that is plentiful.
func (c *cache) get(p part, size int64, principal string, ahead bool, download func(context.Context) ([]byte, error)) ([]byte, <-chan struct{}, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, now := c.entries[p], time.Now()
	if e != nil && e.err != nil && now.Sub(e.used) >= failureTime {
		c.remove(e)
		e = nil
	}
	if e == nil {
		e = &entry{part: p, principal: principal, charge: min(max(size, minCharge), c.cfg.CacheBytes/2), download: download, done: make(chan struct{})}
		if !c.admit(e, ahead, now) {
			return nil, nil, ErrPending
		}
		c.entries[p] = e
		c.downloads <- e
	}
	switch {
	case !e.finished:
		e.awaited = e.awaited || !ahead
		return nil, e.done, ErrPending
	case e.err == nil:
		e.used, e.spent = now, false
	}
	return e.bytes, nil, e.err
}

// admit charges e, after it has replaced other entries as necessary.
func (c *cache) admit(e *entry, ahead bool, now time.Time) bool {
	limit := c.cfg.CacheBytes
	if ahead {
		limit -= limit / 4
	}
	for c.pool.Used()+e.charge > limit {
		var victim *entry
		for _, v := range c.entries {
			if v.finished && (v.spent || now.Sub(v.used) > unreadGrace) && (victim == nil || v.used.Before(victim.used)) {
				victim = v
			}
		}
		if victim == nil {
			break
		}
		c.remove(victim)
	}
	if ahead && c.pool.Used()+e.charge > limit {
		return false
	}
	if c.pool.Reserve(e.principal, e.charge) == nil {
		return true
	}
	if log := e.log; !c.crowded[log] {
		c.crowded[log] = true
		time.AfterFunc(crowdedDelay, func() {
			c.mu.Lock()
			delete(c.crowded, log)
			c.mu.Unlock()
			c.cfg.Arrived(log)
		})
	}
	return false
}

func (c *cache) remove(e *entry) {
	delete(c.entries, e.part)
	c.pool.Release(e.principal, e.charge)
}

// spend marks a part as replaceable.
func (c *cache) spend(p part) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[p]; e != nil {
		e.spent = true
	}
}

// run performs the downloads until ctx ends, and frees the entries that nobody has used for a minute.
func (c *cache) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		select {
		case e := <-c.downloads:
			running.Go(func() { c.fill(ctx, e) })
		case <-tick.C:
			c.mu.Lock()
			for _, e := range c.entries {
				if e.finished && time.Since(e.used) > time.Minute {
					c.remove(e)
				}
			}
			c.mu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

func (c *cache) fill(ctx context.Context, e *entry) {
	ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
	defer cancel()
	bytes, err := e.download(ctx)
	c.mu.Lock()
	e.finished, e.bytes, e.err, e.used, e.spent = true, bytes, err, time.Now(), len(bytes) == 0
	awaited := e.awaited
	c.mu.Unlock()
	close(e.done)
	if awaited {
		c.cfg.Arrived(e.log)
	}
}
