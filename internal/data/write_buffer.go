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

// reserveBuffer reports whether p is to be buffered. The caller holds commitMu.
func (c *committer) reserveBuffer(p *part) bool {
	// Buffered batches are not indexed, so they must not span an index interval.
	block := min(blockSize, int64(c.cfg.IndexInterval))
	if !c.journaled || p.pos == 0 || (p.pos-1)/block != (p.pos+p.size-1)/block || !c.files.WouldEvict(p.seg) {
		return false
	}
	if c.writes.buffered+p.size > maxBuffered {
		signal(c.checkpoints.due)
		return false
	}
	c.writes.buffered += p.size
	return true
}
