package segment

import (
	"math"
	"sync"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// maxIdleEntries limits the index entries of idle files to 24 MiB, however many files may be open.
const maxIdleEntries = 1 << 20

// Cache is an LRU cache of open segments. It exceeds max only while more files are in use. Its
// unexported methods, except insert, require mu.
type Cache struct {
	dir Dir
	max int

	mu      sync.Mutex
	open    int
	pins    map[*Pin]struct{}
	entries int    // in the indexes of idle handles
	idle    Handle // sentinel of the ring of idle handles: next is the newest, prev the oldest
}

// Handle is an open segment file and its index. It is reference-counted.
type Handle struct {
	vfs.File
	Index index.Index
	seg   *Segment
	refs  int
	dead  bool // dropped: the last release closes it

	prev, next *Handle // in the idle ring
}

func (c *Cache) unlink(h *Handle) {
	h.prev.next, h.next.prev = h.next, h.prev
	h.prev, h.next = nil, nil
	c.entries -= h.Index.Len()
}

// link makes h the most recently used idle handle.
func (c *Cache) link(h *Handle) {
	h.prev, h.next = &c.idle, c.idle.next
	h.prev.next, h.next.prev = h, h
	c.entries += h.Index.Len() // an idle handle's index does not change
}

// NewCache returns an empty cache for max open files.
func NewCache(dir Dir, max int) *Cache {
	c := &Cache{dir: dir, max: max, pins: map[*Pin]struct{}{}}
	c.idle.prev, c.idle.next = &c.idle, &c.idle
	return c
}

// Acquire returns the handle of a segment, and opens the file if necessary. The caller releases it.
func (c *Cache) Acquire(id topology.LogID, seg *Segment, mode OpenMode) (*Handle, error) {
	for {
		h, drops := c.Lookup(seg)
		if h != nil {
			return h, nil
		}
		f, err := c.dir.OpenSegment(id, seg.Base, mode)
		if err != nil {
			return nil, err
		}
		if h = c.insert(seg, f, drops); h != nil {
			return h, nil
		}
	}
}

// Reopen is Acquire for a caller that got no handle from Lookup and has since released its log's
// lock. It returns nil, nil if the segment was dropped meanwhile.
func (c *Cache) Reopen(id topology.LogID, seg *Segment, drops int) (*Handle, error) {
	f, err := c.dir.OpenSegment(id, seg.Base, MustExist)
	if err == nil {
		return c.insert(seg, f, drops), nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if seg.drops != drops {
		return nil, nil
	}
	return nil, err
}

// insert caches f, or closes it if another caller was faster, and returns the acquired handle. It
// returns nil if the segment was dropped since Lookup, because f may then be a replaced file.
func (c *Cache) insert(seg *Segment, f vfs.File, drops int) *Handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	if seg.drops != drops {
		_ = f.Close()
		return nil
	}
	if h := seg.handle; h != nil {
		_ = f.Close()
		c.use(h)
		return h
	}
	h := &Handle{File: f, seg: seg, refs: 1}
	seg.handle = h
	c.open++
	c.evict()
	return h
}

// Lookup acquires the handle of a segment if it is open. It also returns the segment's drop count.
func (c *Cache) Lookup(seg *Segment) (h *Handle, drops int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if seg.handle != nil {
		c.use(seg.handle)
	}
	return seg.handle, seg.drops
}

func (c *Cache) use(h *Handle) {
	if h.refs == 0 {
		c.unlink(h)
	}
	h.refs++
}

// WouldEvict reports whether opening seg would close another file.
func (c *Cache) WouldEvict(seg *Segment) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return seg.handle == nil && c.open >= c.max
}

// evict closes idle files until the cache is within its limits.
func (c *Cache) evict() {
	for (c.open > c.max || c.entries > maxIdleEntries) && c.idle.prev != &c.idle {
		h := c.idle.prev
		c.unlink(h)
		c.close(h)
	}
}

func (c *Cache) close(h *Handle) {
	h.seg.handle = nil
	c.open--
	_ = h.Close()
}

// Release drops a reference.
func (c *Cache) Release(h *Handle) {
	c.mu.Lock()
	if h.refs--; h.refs == 0 && h.dead {
		c.open--
		// Closing a removed file frees its blocks, which is slow. Every commit needs mu.
		defer h.Close()
	} else if h.refs == 0 {
		c.link(h)
		c.evict()
	}
	c.mu.Unlock()
}

// Drop closes the file of seg once it is idle. Call it after replacing or before removing the file.
func (c *Cache) Drop(seg *Segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seg.drops++
	h := seg.handle
	if h != nil && h.refs == 0 {
		c.unlink(h)
		c.close(h)
	} else if h != nil {
		h.dead, seg.handle = true, nil
	}
}

// Len returns the number of open files.
func (c *Cache) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open
}

// Pin keeps a file open, and marks its bytes from Pos on as in use by a socket.
type Pin struct {
	Handle *Handle
	Pos    int64
}

// Pin acquires the handle of p if it is still open. Slow clients may hold a quarter of the cache.
func (c *Cache) Pin(p *Pin) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.Handle.seg.handle != p.Handle || len(c.pins) >= c.max/4 {
		return false
	}
	c.use(p.Handle)
	c.pins[p] = struct{}{}
	return true
}

// Unpin releases a pin.
func (c *Cache) Unpin(p *Pin) {
	c.mu.Lock()
	delete(c.pins, p)
	c.mu.Unlock()
	c.Release(p.Handle)
}

// FirstPinned returns the lowest pinned position of seg, or one beyond any file.
func (c *Cache) FirstPinned(seg *Segment) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := int64(math.MaxInt64)
	for p := range c.pins {
		if p.Handle.seg == seg {
			first = min(first, p.Pos)
		}
	}
	return first
}
