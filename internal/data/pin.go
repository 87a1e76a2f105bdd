package data

import (
	"fmt"
	"os"
	"sort"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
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
// Locate and ReadHeaders skip the verification, for clients that verify or for batches that another
// read has verified recently. Verifying through mmap was rejected: mapping the pages costs more than
// copying them.
//
// One goroutine uses a Pin at a time.
type Pin struct {
	file    segment.Pin
	expires time.Time
	latest  *view // the last read that added a batch; it holds no reference to its handle
}

const (
	// minPinnedRead is the size below which copying a read is cheaper than a system call of its own.
	minPinnedRead = 64 << 10
	verifiedFor   = time.Second
)

// maxFolioBytes is the largest unit of the page cache, the size of a huge page.
var maxFolioBytes = int64(os.Getpagesize()) * int64(os.Getpagesize()/8)

// canPin reports whether the segment's flushed batches qualify for pins.
func (v view) canPin() bool {
	isOS := vfs.AsOSFile(v.handle.File) != nil
	return vfs.CanSendFile && isOS && !v.zeroBadBlocks && v.log.compaction.Load() == nil
}

// allowPins makes the batches of one read pinnable, and reports whether they qualify.
func (v view) allowPins(batches []Batch) bool {
	size := 0
	for i := range batches {
		c := &batches[i]
		if size += c.Header.Size(); c.Header.Sparse() || c.pos+int64(c.Header.Size()) > v.synced {
			return false
		}
	}
	if size < minPinnedRead || !v.canPin() {
		return false
	}
	o := new(v)
	for i := range batches {
		batches[i].origin = o
	}
	return true
}

// Pins holds the pins of one response. The zero value is empty.
type Pins []*Pin

// Add pins a batch that the store has just returned, and returns its position in the file. The pin is
// nil if the caller must copy the batch instead.
func (ps *Pins) Add(c *Batch) (_ *Pin, pos int64) {
	o := c.origin
	if o == nil {
		return nil, 0
	}
	if n := len(*ps); n > 0 {
		if p := (*ps)[n-1]; p.file.Handle == o.handle && p.file.Pos <= c.pos {
			p.latest = o
			return p, c.pos
		}
	}
	p := &Pin{file: segment.Pin{Handle: o.handle, Pos: c.pos}, expires: o.log.cfg.Now().Add(verifiedFor), latest: o}
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	if o.log.rewrites != o.rewrites || !o.log.files.Pin(&p.file) {
		return nil, 0
	}
	o.seg.Sent = true
	*ps = append(*ps, p)
	return p, c.pos
}

// Release frees all pins. It may be called repeatedly.
func (ps *Pins) Release() {
	for _, p := range *ps {
		p.latest.log.files.Unpin(&p.file)
	}
	*ps = nil
}

// SendFile writes up to n pinned bytes at pos to a socket, within its write deadline. After a short
// count without an error, the caller must Load the rest.
func (p *Pin) SendFile(to syscall.RawConn, pos int64, n int) (sent int, _ error) {
	err := to.Write(func(socket uintptr) (done bool) {
		for sent < n && p.latest.log.cfg.Now().Before(p.expires) {
			moved, err := vfs.AsOSFile(p.file.Handle.File).SendFile(socket, pos+int64(sent), n-sent)
			if moved <= 0 {
				return err != syscall.EAGAIN // Load or the next write reports a lasting error
			}
			sent += moved
		}
		return true
	})
	return sent, err
}

// ReadAt reads pinned bytes without verifying them, for a client that does so itself.
func (p *Pin) ReadAt(b []byte, pos int64) (int, error) { return p.file.Handle.ReadAt(b, pos) }

// Load reads and verifies n bytes of whole pinned batches at pos. The first has the given offset.
// Damage is an error here. The client sees only an aborted response, so the log gives up Locate:
// the next Read then finds the damage and has it repaired.
func (p *Pin) Load(pos int64, n int, base topology.Offset) ([]byte, error) {
	w := p.latest.scanner(cursor{offset: base, pos: pos}, nil, n)
	for w.Pos < pos+int64(n) {
		h, _, err := w.Peek(w.Pos == pos)
		if err != nil {
			l := p.latest.log
			l.mu.Lock()
			l.loadFailed = true
			l.mu.Unlock()
			return nil, fmt.Errorf("read %s at %d: %w", l.id, w.Next, err)
		}
		w.Skip(h)
	}
	return w.Buf[:n], nil
}

// Locate is like Read for a client that verifies batches itself. It finds a run of whole batches of
// one version that holds offsets from from on and below to, and adds it to pins. The result stands
// for the whole run: it has no Bytes, and its header has only the offsets, version and size.
//
// The run has only batches in a native codec, because the client decodes no others, and none that
// is sparse or of a transaction, which need filtering. It ends at an index entry, so its cost does not depend on the
// number of batches if they were appended since the store opened. If ok is false the caller must use
// Read, which also finds and reports any damage.
func (s *Store) Locate(id topology.LogID, from, to topology.Offset, maxBytes int, pins *Pins) (_ Batch, ok bool) {
	l := s.logs.lookup(id)
	if l == nil || !vfs.CanSendFile {
		return Batch{}, false
	}
	v, err := l.viewTo(from, throughWatermark)
	if err != nil || v.handle == nil {
		return Batch{}, false
	}
	defer s.files.Release(v.handle)
	start, version := v.near, v.spans.At(from)
	if start.offset != from || v.synced-start.pos < minPinnedRead {
		return Batch{}, false
	}
	entries, err := v.indexEntries()
	if err != nil {
		return Batch{}, false
	}
	to = min(to, v.limit, from+recordbatch.MaxRecords)
	last := min(v.synced, start.pos+int64(min(maxBytes, recordbatch.MaxSize)))
	i := sort.Search(len(entries), func(i int) bool {
		e := &entries[i]
		return e.Pos > last || e.Offset > to || e.Offset > from && v.spans.At(e.Offset-1) != version
	})
	if i == 0 || entries[i-1].Offset <= from {
		return Batch{}, false
	}
	end := cursor{offset: entries[i-1].Offset, base: v.base, pos: entries[i-1].Pos}
	// The next read starts at the entry, which is only a hint until a header confirms it.
	w := v.scanner(end, nil, recordbatch.HeaderSize)
	if h, err := w.Header(end.pos); err != nil || !w.Fits(h, end.pos, end.offset, false) {
		return Batch{}, false
	}
	if !v.isNative(start, end) {
		return Batch{}, false
	}
	run := []Batch{{Header: recordbatch.RunHeader(from, end.offset, version, int(end.pos-start.pos)), pos: start.pos}}
	v.allowPins(run)
	if !l.intact() {
		return Batch{}, false
	}
	if pin, _ := pins.Add(&run[0]); pin == nil {
		return Batch{}, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rewrites == v.rewrites {
		l.cursors.remember(start, end)
	}
	return run[0], true
}

// sendable reports whether Locate may include a batch.
func sendable(h recordbatch.Header) bool { return h.Native() && !h.Transactional() && !h.Sparse() }

// nativeRange is the latest run of appended batches that are sendable. A rewrite invalidates it.
type nativeRange struct {
	OffsetRange
	rewrites uint32
}

func (r *nativeRange) add(h recordbatch.Header, rewrites uint32) {
	switch {
	case !sendable(h):
		r.From = h.Next()
	case r.To != h.BaseOffset || r.rewrites != rewrites:
		r.From = h.BaseOffset
	}
	r.To, r.rewrites = h.Next(), rewrites
}

// isNative reports whether all batches from start to end are known to be sendable.
func (v view) isNative(start, end cursor) bool {
	v.log.mu.Lock()
	known := v.log.native
	v.log.mu.Unlock()
	if known.rewrites == v.rewrites && known.From <= start.offset && end.offset <= known.To {
		return true
	}
	const step = 4 << 10 // one read serves the headers of several small batches
	for w := v.scanner(start, nil, step); w.Pos < end.pos; {
		h, err := w.Header(w.Pos)
		if err != nil || !w.Fits(h, w.Pos, w.Next, false) || !sendable(h) {
			return false
		}
		w.Skip(h)
	}
	return true
}
