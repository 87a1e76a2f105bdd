package data

import (
	"fmt"
	"math"
	"os"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// A Pin lets a response send batches from the page cache, with sendfile, after Read has verified
// them in a small buffer that stays in the CPU cache. Some clients check no checksums, so the bytes
// must not change in between:
//
//  1. Only flushed batches below the high watermark can be pinned. Truncation and repair write
//     elsewhere, and a failed flush cannot lose them. Compacted logs are excluded, because their
//     repair may split a segment and overwrite the rest of its file.
//  2. Retention, compaction and topic deletion unlink or replace files. A pin keeps its file open.
//  3. Hole punching waits for the pins in the hole. A socket still refers to the pages after the
//     release, so the hole also ends on a folio boundary: the kernel detaches whole folios from the
//     file, but zeroes a partial one in place.
//  4. An evicted page is read from the disk again, unverified. SendFile therefore stops after
//     verifiedFor, and a slow client gets the rest through Load, which verifies again.
//
// Locate pins batches without verifying them, for clients that do. Verifying through mmap was
// rejected: mapping the pages costs more than copying them.
//
// One goroutine uses a Pin at a time.
type Pin struct {
	handle  *handle
	pos     int64 // of the first pinned batch; all later ones are pinned too
	expires time.Time
	latest  *origin
}

const (
	// minPinnedRead is the size below which copying a read is cheaper than a system call of its own.
	minPinnedRead = 64 << 10
	verifiedFor   = time.Second
)

// maxFolioBytes is the largest unit of the page cache, the size of a huge page.
var maxFolioBytes = int64(os.Getpagesize()) * int64(os.Getpagesize()/8)

// origin is the read that found a batch. It holds no reference to view.handle.
type origin struct {
	view
	store *Store
	log   *log
}

// allowPins makes the batches of one read pinnable, if they qualify.
func (s *Store) allowPins(l *log, v view, batches []Chunk) {
	_, isOS := v.handle.File.(*osFile)
	if !canSendFile || !isOS || v.gaps || l.compaction.Load() != nil {
		return
	}
	size := 0
	for i := range batches {
		c := &batches[i]
		if size += c.Header.Size(); c.Header.Sparse() || c.pos+int64(c.Header.Size()) > v.synced {
			return
		}
	}
	if size < minPinnedRead {
		return
	}
	o := &origin{view: v, store: s, log: l}
	for i := range batches {
		batches[i].origin = o
	}
}

// Pins holds the pins of one response. The zero value is empty.
type Pins []*Pin

// Add pins a batch that Read or Locate has just returned, and returns its position in the file. The pin is
// nil if the caller must copy the batch instead.
func (ps *Pins) Add(c *Chunk) (_ *Pin, pos int64) {
	o := c.origin
	if o == nil {
		return nil, 0
	}
	if n := len(*ps); n > 0 {
		if p := (*ps)[n-1]; p.handle == o.handle && p.pos <= c.pos {
			p.latest = o
			return p, c.pos
		}
	}
	p := &Pin{handle: o.handle, pos: c.pos, expires: o.store.cfg.Now().Add(verifiedFor), latest: o}
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	if o.log.cuts != o.cuts || !o.store.files.pin(p) {
		return nil, 0
	}
	o.seg.sent = true
	*ps = append(*ps, p)
	return p, c.pos
}

// Release frees all pins. It may be called repeatedly.
func (ps *Pins) Release() {
	for _, p := range *ps {
		p.latest.store.files.unpin(p)
	}
	*ps = nil
}

// SendFile writes up to n pinned bytes at pos to a socket, within its write deadline. After a short
// count without an error, the caller must Load the rest.
func (p *Pin) SendFile(to syscall.RawConn, pos int64, n int) (sent int, _ error) {
	err := to.Write(func(socket uintptr) (done bool) {
		for sent < n && p.latest.store.cfg.Now().Before(p.expires) {
			moved, err := p.handle.File.(*osFile).sendFile(socket, pos+int64(sent), n-sent)
			if moved <= 0 {
				return err != syscall.EAGAIN // Load or the next write reports a lasting error
			}
			sent += moved
		}
		return true
	})
	return sent, err
}

// Load reads and verifies n bytes of whole pinned batches at pos. The first has the given offset.
// Damage is an error here. The client sees only an aborted response, so the log gives up Locate:
// the next Read then finds the damage and has it repaired.
func (p *Pin) Load(pos int64, n int, base topology.Offset) ([]byte, error) {
	w := p.latest.walk(cursor{offset: base, pos: pos}, nil, n)
	for w.pos < pos+int64(n) {
		h, _, err := w.peek(w.pos == pos)
		if err != nil {
			l := p.latest.log
			l.mu.Lock()
			l.loadFailed = true
			l.mu.Unlock()
			return nil, fmt.Errorf("read %s at %d: %w", l.id, w.next, err)
		}
		w.skip(h)
	}
	return w.buf[:n], nil
}

// pin acquires the handle of p if it is still open. Slow clients may hold a quarter of the cache.
func (c *files) pin(p *Pin) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.handle.seg.handle != p.handle || len(c.pins) >= c.max/4 {
		return false
	}
	c.use(p.handle)
	c.pins[p] = struct{}{}
	return true
}

func (c *files) unpin(p *Pin) {
	c.mu.Lock()
	delete(c.pins, p)
	c.mu.Unlock()
	c.release(p.handle)
}

// firstPinned returns the lowest pinned position of seg, or one beyond any file.
func (c *files) firstPinned(seg *segment) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := int64(math.MaxInt64)
	for p := range c.pins {
		if p.handle.seg == seg {
			first = min(first, p.pos)
		}
	}
	return first
}
