package data

import (
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	tailCacheBytes = 4 << 20
	maxTailBytes   = 256 << 10 // of one log
	tailEntryBytes = 256       // charged for each log besides its batches
	tailLifetime   = time.Second
	// maxUnsharedReads is how many reads a log's tail may store in a row without serving one.
	maxUnsharedReads = 16
)

// tailCache lets the consumers at the end of a log share one verified copy of its newest batches.
// Otherwise each but the first would scan the file from the preceding index entry.
//
// A log is cached from the first such scan until its copy stops being used, so a single consumer costs
// no memory. When the cache is full, arbitrary logs leave it. The zero value is empty.
type tailCache struct {
	mu    sync.Mutex
	byLog map[topology.LogID]*tail
	size  int
}

// tail holds consecutive committed batches.
type tail struct {
	bytes    []byte
	starts   []tailBatch
	next     topology.Offset
	rewrites uint32 // of the log
	expires  time.Time
	unshared int
}

type tailBatch struct {
	offset topology.Offset
	pos    int
}

func (t *tail) size() int { return tailEntryBytes + cap(t.bytes) + 16*cap(t.starts) }

func (t *tail) validFor(v *view) bool {
	return t.rewrites == v.rewrites && v.log.cfg.Now().Before(t.expires)
}

func (c *tailCache) bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// read is like view.readSegment, but leaves res unchanged unless all batches from res.Next to the high
// watermark are cached.
func (c *tailCache) read(v *view, res *ReadResult, maxBytes int, buf []byte) (_ []byte, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.byLog[v.log.id]
	if t == nil || t.next < v.limit || res.Next < t.starts[0].offset || !t.validFor(v) {
		return buf, false
	}
	first := sort.Search(len(t.starts), func(i int) bool { return t.starts[i].offset > res.Next }) - 1
	run, size := t.bytes[t.starts[first].pos:], 0
	for size < len(run) {
		h, _ := recordbatch.ParseHeader(run[size:]) // verified before
		if h.Next() > v.limit || size > 0 && size+h.Size() > maxBytes {
			break
		}
		res.Batches, res.Next, size = append(res.Batches, Batch{Header: h}), h.Next(), size+h.Size()
	}
	if size == 0 {
		return buf, false
	}
	buf = append(buf[:0], run[:size]...)
	res.Bytes, t.unshared = buf, 0
	for i, rest := 0, buf; i < len(res.Batches); i++ {
		n := res.Batches[i].Header.Size()
		res.Batches[i].Bytes, rest = rest[:n:n], rest[n:]
	}
	return buf, true
}

// add offers the result of a read from a file, which has batches.
func (c *tailCache) add(v *view, res *ReadResult) {
	if res.Next < v.limit || len(res.Bytes) > maxTailBytes/2 || slices.ContainsFunc(res.Batches, func(b Batch) bool { return b.Header.Sparse() }) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.byLog[v.log.id]
	if t == nil {
		if scanned := v.near.pos < res.Batches[0].pos; !scanned {
			return
		}
		t = new(tail)
	} else {
		c.remove(v.log.id)
	}
	if t.unshared++; t.unshared > maxUnsharedReads {
		return
	}
	t.append(v, res.Batches)
	for id := range c.byLog {
		if c.size+t.size() <= tailCacheBytes {
			break
		}
		c.remove(id)
	}
	if c.byLog == nil {
		c.byLog = map[topology.LogID]*tail{}
	}
	c.byLog[v.log.id], c.size = t, c.size+t.size()
}

func (c *tailCache) remove(id topology.LogID) {
	c.size -= c.byLog[id].size()
	delete(c.byLog, id)
}

// append adds the batches that t lacks. It starts over unless they continue it.
func (t *tail) append(v *view, batches []Batch) {
	if !t.validFor(v) || batches[0].Header.BaseOffset > t.next {
		t.bytes, t.starts, t.next = t.bytes[:0], t.starts[:0], batches[0].Header.BaseOffset
		t.rewrites, t.expires = v.rewrites, v.log.cfg.Now().Add(tailLifetime)
	}
	for _, b := range batches {
		if b.Header.BaseOffset != t.next {
			continue
		}
		if len(t.bytes)+len(b.Bytes) > maxTailBytes {
			t.bytes, t.starts = t.bytes[:0], t.starts[:0]
		}
		t.starts = append(t.starts, tailBatch{t.next, len(t.bytes)})
		t.bytes, t.next = append(t.bytes, b.Bytes...), b.Header.Next()
	}
}
