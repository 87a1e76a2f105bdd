// Package segment owns segment files: their names (Dir), open handles (Cache) and verification
// (Scanner). A segment is consecutive record batches, in a file named after its base offset. It ends
// where the next segment or a gap begins, whatever follows in its file, and Synced <= Size. All reads
// go through a Handle, and a Scanner returns only verified batches.
package segment

import (
	"bytes"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
)

// Segment is one file of record batches. The log's lock guards its exported fields, except that the
// commit lock guards Fresh, and writers read Synced without the log's lock.
type Segment struct {
	Base      topology.Offset
	Size      int64                       // bytes that hold committed batches
	FirstTime int64                       // append time of the first batch, ms; index.NoTime if unknown
	MaxTime   int64                       // highest append time, ms; index.NoTime if unknown
	Synced    int64                       // bytes that are durable in the file
	Hole      int64                       // leading bytes that this process has deallocated
	Sent      bool                        // a socket may refer to its pages; see data.Pin
	Direct    bool                        // a direct commit has synced bytes whose index is not saved
	Fresh     bool                        // the directory entry is not durable yet
	buffer    atomic.Pointer[writeBuffer] // committed bytes that may not be in the file yet
	handle    *Handle
	drops     int // counts Cache.Drop calls; guarded by Cache.mu, like handle

	flushMu  wait.Mutex
	flushErr error // see Handle.Flush
}

// New returns a segment of size durable bytes, whose append times are unknown.
func New(base topology.Offset, size int64) *Segment {
	return &Segment{Base: base, Size: size, Synced: size, FirstTime: index.NoTime, MaxTime: index.NoTime}
}

// Dirty reports whether any bytes or the directory entry are not durable yet.
func (seg *Segment) Dirty() bool { return seg.Fresh || seg.Synced < seg.Size }

// writeBuffer holds the last committed bytes of a segment. It is immutable.
type writeBuffer struct {
	pos   int64
	bytes []byte
}

// Buffer copies batches to the write buffer at pos, the segment's end. Calls must not overlap.
func (seg *Segment) Buffer(batches [][]byte, pos int64) {
	next := &writeBuffer{pos: pos}
	if old := seg.buffer.Load(); old != nil {
		*next = *old // a checkpoint may be writing old; writing it twice is harmless
	}
	for _, batch := range batches {
		next.bytes = append(next.bytes, batch...)
	}
	seg.buffer.Store(next)
}

// Buffered reports whether the segment has a write buffer.
func (seg *Segment) Buffered() bool { return seg.buffer.Load() != nil }

// Repaired forgets the write buffer and any failed Flush, once all bytes are durable again.
func (seg *Segment) Repaired() {
	seg.buffer.Store(nil)
	seg.flushMu.Lock()
	defer seg.flushMu.Unlock()
	seg.flushErr = nil
}

// Flush syncs a segment that may have unflushed batches. The kernel reports a lost page to only one
// sync (F21), so after a failure every Flush fails until the segment is Repaired.
func (h *Handle) Flush() error {
	h.seg.flushMu.Lock()
	defer h.seg.flushMu.Unlock()
	if h.seg.flushErr == nil {
		h.seg.flushErr = h.Sync()
	}
	return h.seg.flushErr
}

// FlushBuffer writes the segment's write buffer to its file.
func (h *Handle) FlushBuffer() error {
	buffer := h.seg.buffer.Load()
	if buffer == nil {
		return nil
	}
	if err := h.WriteV([][]byte{buffer.bytes}, buffer.pos); err != nil {
		return err
	}
	h.seg.buffer.CompareAndSwap(buffer, nil)
	return nil
}

// ReadAt reads the segment, including its write buffer.
func (h *Handle) ReadAt(b []byte, off int64) (n int, err error) {
	buffer := h.seg.buffer.Load()
	if buffer == nil || off+int64(len(b)) <= buffer.pos {
		return h.File.ReadAt(b, off)
	}
	if off < buffer.pos {
		if n, err = h.File.ReadAt(b[:buffer.pos-off], off); off+int64(n) < buffer.pos {
			return n, err
		}
	}
	rest, err := bytes.NewReader(buffer.bytes).ReadAt(b[n:], off+int64(n)-buffer.pos)
	return n + rest, err
}
