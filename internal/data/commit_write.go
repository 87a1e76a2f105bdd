package data

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// prepare chooses the segment for p, rolling it if due, and opens it unless p is buffered. It does
// not block readers.
func (c *committer) prepare(p *part) error {
	l := p.log
	if l.failed != nil {
		return fmt.Errorf("append to %s: %w: log is being repaired: %w", l.id, topology.ErrUnavailable, l.failed)
	}
	if err := c.chooseSegment(p); err != nil {
		return err
	}
	if l.strayFiles {
		if err := l.removeStrayFiles(); err != nil {
			return notWritten(l, err)
		}
	}
	var err error
	if p.isNew {
		p.handle, err = l.createSegment(p.seg, segment.Overwrite)
	} else if !c.reserveBuffer(p) {
		p.handle, err = c.files.Acquire(l.id, p.seg, segment.MustExist)
	}
	if err != nil {
		return notWritten(l, err)
	}
	return nil
}

// chooseSegment checks the version and offsets of p, and picks the last segment or a new one.
func (c *committer) chooseSegment(p *part) error {
	l, version := p.log, topology.Version(0)
	for _, a := range p.appends {
		version = max(version, a.Version)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrUnavailable, err)
	}
	for _, a := range p.appends {
		if last := max(l.spans.Last(), l.fillVersion); a.Version != version || version < last {
			return fmt.Errorf("append to %s: %w: batch has version %d, log has version %d", l.id, topology.ErrUnavailable, a.Version, last)
		}
	}
	base, err := p.locate()
	if err != nil {
		return err
	}
	if n := len(l.segs); n > 0 && base == l.end && !l.mustRoll(l.segs[n-1], p.size) {
		p.seg, p.pos = l.segs[n-1], l.segs[n-1].Size
	} else {
		p.seg, p.isNew = segment.New(base, 0), true
	}
	return nil
}

// mustRoll reports whether n more bytes need a new segment. The caller holds mu.
func (l *log) mustRoll(seg *segment.Segment, n int64) bool {
	if l.roll || seg.Size == 0 {
		return l.roll
	}
	bytes, age := l.segmentLimits()
	if seg.Size+n > bytes {
		return true
	}
	first := l.last.FirstTime
	return first != noTime && ageOf(l.cfg.Now(), first).Abs() >= age // Abs: the clock may have been ahead
}

// segmentLimits returns the size and age at which segments roll. Retention removes entire segments, so
// they are limited to a quarter of what it keeps.
func (l *log) segmentLimits() (int64, time.Duration) {
	const smallest = 64 << 10
	bytes, age := l.cfg.SegmentBytes, l.cfg.SegmentAge
	p, ok := l.cfg.Policy(l.id.Topic)
	if !ok {
		return bytes, age
	}
	if p.SegmentBytes > 0 {
		bytes = min(p.SegmentBytes, maxSegmentBytes)
	}
	if p.SegmentAge > 0 {
		age = p.SegmentAge
	}
	if p.RetentionBytes > 0 {
		bytes = min(bytes, max(p.RetentionBytes/4, smallest))
	}
	if p.RetentionAge > 0 {
		age = min(age, max(p.RetentionAge/4, time.Second))
	}
	if p.MaxCompactionLag > 0 { // a segment must outlive the minimum lag before its first record is overdue
		age = min(age, max(p.MaxCompactionLag-p.MinCompactionLag, time.Second))
	}
	return bytes, age
}

func notWritten(l *log, err error) error {
	return fmt.Errorf("append to %s: %w", l.id, writeFailed(err))
}

// write assigns offsets to the batches of p and, unless they are buffered, appends them to their
// segment. A failed write is not journaled: it is truncated and counts as not written.
func (c *committer) write(p *part) error {
	l := p.log
	l.mu.Lock()
	p.next = max(l.end, p.gap.To)
	l.mu.Unlock()
	for i, a := range p.appends {
		a.Base = p.next
		if p.headers[i].BaseOffset != a.Base || p.headers[i].Version != a.Version { // else others may be reading the batch (P1)
			recordbatch.SetPosition(a.Batch, a.Base, a.Version)
			p.headers[i].BaseOffset, p.headers[i].Version = a.Base, a.Version
		}
		p.next = p.headers[i].Next()
		p.bufs = append(p.bufs, a.Batch)
	}
	if p.handle == nil {
		return nil
	}
	err := p.handle.FlushBuffer()
	if err == nil {
		err = c.copyBatches(p)
	}
	if err == nil {
		return nil
	}
	c.metrics.failures.Inc()
	truncateErr := p.handle.Truncate(p.pos)
	if truncateErr != nil || !vfs.IsNoSpace(err) {
		p.damage = errors.Join(err, truncateErr)
	}
	if truncateErr != nil && c.cfg.Flush == FlushInterval {
		return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrOutcomeUnknown, err)
	}
	return notWritten(l, err)
}

// copyBatches writes the batches of p to the page cache. A direct commit does that in pieces, so that
// the disk works on one while the next is copied.
func (c *committer) copyBatches(p *part) error {
	if !c.isDirect() {
		return p.handle.WriteV(p.bufs, p.pos)
	}
	pos := p.pos
	for rest := p.bufs; len(rest) > 0; {
		n, size := 0, int64(0)
		for n < len(rest) && size < c.pieceBytes() {
			size += int64(len(rest[n]))
			n++
		}
		if err := p.handle.WriteV(rest[:n], pos); err != nil {
			return err
		}
		rest = rest[n:]
		if len(rest) > 0 { // the sync starts the last one
			p.handle.StartWriteback(pos, size)
		}
		pos += size
	}
	return nil
}

// sync makes the written batches of p durable in their segment. After a failure they count as not
// written, since no journal record names them.
func (c *committer) sync(p *part) error {
	err := p.handle.Flush()
	if err == nil && p.seg.Fresh {
		err = c.dir.SyncDirs(p.log.id, p.log.newDir)
	}
	if err != nil {
		c.metrics.failures.Inc()
		p.damage = err
		return notWritten(p.log, err)
	}
	p.flushed = true
	return nil
}

func (c *committer) publish(p *part) {
	l := p.log
	interval := int64(c.cfg.IndexInterval)
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := l.readLimit()
	if p.gap.To > 0 {
		l.gaps.Add(p.gap.From, p.gap.To)
	}
	if p.isNew {
		l.insertSegment(p.seg)
		l.roll = false
	}
	if p.handle == nil {
		p.seg.Buffer(p.bufs, p.pos)
	} else {
		p.handle.Index.Lock()
		defer p.handle.Index.Unlock()
	}
	pos := p.pos
	for i, h := range p.headers {
		l.publish(p.seg, h, pos)
		if p.handle != nil {
			p.handle.Index.Add(index.Entry{Offset: h.BaseOffset, Pos: pos, Time: max(p.seg.MaxTime, h.AppendTime())}, interval)
		}
		pos += int64(len(p.appends[i].Batch))
	}
	if p.isNew { // use the local clock, so that old batch times do not roll the segment at once
		p.seg.FirstTime = c.cfg.Now().UnixMilli()
		l.refreshTail()
	}
	if n := len(l.segs); p.flushed && (n == 1 || !l.segs[n-2].Dirty()) { // dirty segments must stay the last ones
		p.seg.Synced, p.seg.Direct = p.seg.Size, true
		if p.seg.Fresh {
			p.seg.Fresh, l.newDir = false, false
		}
	}
	l.lsn = c.writes.journal.LSN
	c.writes.markDirty(l)
	if now := l.readLimit(); now > seen {
		p.hw = now
	}
}

// locate returns the first offset of p, and records any gap before it. The caller holds log.mu.
func (p *part) locate() (topology.Offset, error) {
	l, base := p.log, p.log.end
	if a := p.appends[0]; a.Placed {
		if a.Base < l.end || a.Base > maxOffset {
			return 0, fmt.Errorf("append to %s at %d: %w: the log ends at %d", l.id, a.Base, ErrMisplaced, l.end)
		}
		if base = a.Base; base > l.end {
			p.gap = OffsetRange{From: l.end, To: base}
		}
	}
	next := base
	for i, a := range p.appends {
		if a.Placed && a.Base != next {
			return 0, fmt.Errorf("append to %s at %d: %w: the previous batch ends at %d", l.id, a.Base, ErrMisplaced, next)
		}
		next += topology.Offset(p.headers[i].Span())
	}
	return base, nil
}

// When more logs are active than the file cache holds, a small append would open, write and close
// a file. With FlushAlways the journal makes the append durable, so the segment write can wait:
//
//  1. Commit journals the batches as usual, and adds them to the segment's write buffer.
//  2. Reads see the buffer in place of the end of the file.
//  3. The next checkpoint, or the next append that cannot be buffered, writes the buffer out. If
//     that fails, the buffer stays and the log is repaired like after any failed flush.
//
// The buffer lies above Segment.Synced, so the journal keeps its batches, and recovery replays them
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
		wait.Signal(c.checkpoints.due)
		return false
	}
	c.writes.buffered += p.size
	return true
}
