package data

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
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

// chooseSegment finds the segment that a part goes to, or thinks of a new one.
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
		p.seg = l.segs[n-1]
		p.pos = p.seg.Size
	} else {
		p.seg, p.isNew = segment.New(base, 0), true
	}
	return nil
}

// mustRoll says whether n more bytes go to a new segment. The caller holds l.mu.
func (l *log) mustRoll(seg *segment.Segment, n int64) bool {
	if l.roll {
		return true
	}
	if seg.Size == 0 {
		return false
	}
	bytes, age := l.segmentLimits()
	if seg.Size+n > bytes {
		return true
	}
	first := l.last.FirstTime
	return first != noTime && ageOf(l.cfg.Now(), first).Abs() >= age // ahead by as much: the clock was wrong
}

// segmentLimits are the size and age at which segments of a topic roll. Retention removes whole segments, so they are kept
// to a quarter of what it keeps.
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

// notWritten tells an append that failed before anything could count.
func notWritten(l *log, err error) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrDiskFull, err)
	}
	return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrUnavailable, err)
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
		err = p.handle.WriteV(p.bufs, p.pos)
	}
	if err == nil {
		return nil
	}
	c.metrics.failures.Inc()
	cut := p.handle.Truncate(p.pos)
	if cut != nil || !vfs.IsNoSpace(err) {
		c.writes.fail(l, errors.Join(err, cut))
	}
	if cut != nil && c.cfg.Flush == FlushInterval {
		return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrOutcomeUnknown, err)
	}
	return notWritten(l, err)
}

// publish makes the batches of p visible to readers.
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
	if p.isNew { // by our clock: a segment shall not roll at once, whatever the chunks say
		p.seg.FirstTime = c.cfg.Now().UnixMilli()
		l.refreshTail()
	}
	if n := len(l.segs); p.flushed && (n == 1 || !l.segs[n-2].Dirty()) { // the dirty segments stay the last ones
		p.seg.Synced, p.seg.Direct = p.seg.Size, true
		if p.seg.Fresh {
			p.seg.Fresh, l.newDir = false, false
		}
	}
	l.lsn = c.writes.journal.LSN
	c.writes.markDirty(l)
	if now := l.readLimit(); c.cfg.Replicated && now > seen {
		p.hw = now
	}
}

// locate is where the first chunk of a part goes. It notes the gap that is left there, if any. The caller holds mu.
func (p *part) locate() (topology.Offset, error) {
	l := p.log
	base := l.end
	if a := p.appends[0]; a.Placed {
		if a.Base < l.end || a.Base > maxOffset {
			return 0, fmt.Errorf("append to %s at %d: %w: the log ends at %d", l.id, a.Base, ErrMisplaced, l.end)
		}
		if base = a.Base; base > l.end {
			if !l.cfg.Replicated {
				return 0, fmt.Errorf("append to %s at %d: %w: the log ends at %d, and the store is not replicated", l.id, a.Base, ErrMisplaced, l.end)
			}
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
