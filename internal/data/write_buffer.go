package data

// When more logs are active than the file cache holds, a small append would open, write and close
// a file. With FlushAlways the journal makes the append durable, so the segment write can wait:
//
//  1. Commit journals the batches as usual, and adds them to the segment's write buffer.
//  2. Reads see the buffer in place of the end of the file.
//  3. The next checkpoint, or the next append that cannot be buffered, writes the buffer out. If
//     that fails, the buffer stays and the log is repaired like after any failed flush.
//
// The buffer lies above segment.synced, so the journal keeps its batches, and recovery replays them
// as it does after losing the page cache. It never extends past the file's last block, so writing
// it needs no new disk space. FlushInterval has no journal and never buffers.

const (
	blockSize   = 4 << 10
	maxBuffered = 16 << 20 // bytes that all logs may buffer between two checkpoints
)

// writeBuffer holds the last committed bytes of a segment. It is immutable.
type writeBuffer struct {
	pos   int64
	bytes []byte
}

// reserveBuffer reports whether p is to be buffered. The caller holds commitMu.
func (s *Store) reserveBuffer(p *part) bool {
	// Buffered batches are not indexed, so they must not span an index interval.
	block := min(blockSize, int64(s.cfg.IndexInterval))
	if !s.journaled || p.pos == 0 || (p.pos-1)/block != (p.pos+p.size-1)/block || !s.files.wouldEvict(p.seg) {
		return false
	}
	if s.buffered+p.size > maxBuffered {
		nudge(s.kick)
		return false
	}
	s.buffered += p.size
	return true
}

// bufferAt copies batches to the write buffer at pos, the segment's end. The caller holds commitMu.
func (seg *segment) bufferAt(batches [][]byte, pos int64) {
	next := &writeBuffer{pos: pos}
	if old := seg.buffer.Load(); old != nil {
		*next = *old // a checkpoint may be writing old; writing it twice is harmless
	}
	for _, batch := range batches {
		next.bytes = append(next.bytes, batch...)
	}
	seg.buffer.Store(next)
}

// writeBuffered writes the segment's write buffer to its file.
func (h *handle) writeBuffered() error {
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
func (h *handle) ReadAt(b []byte, off int64) (n int, err error) {
	buffer := h.seg.buffer.Load()
	if buffer == nil || off+int64(len(b)) <= buffer.pos {
		return h.File.ReadAt(b, off)
	}
	if off < buffer.pos {
		if n, err = h.File.ReadAt(b[:buffer.pos-off], off); off+int64(n) < buffer.pos {
			return n, err
		}
	}
	rest, err := byteReader(buffer.bytes).ReadAt(b[n:], off+int64(n)-buffer.pos)
	return n + rest, err
}
