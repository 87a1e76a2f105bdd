package data

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// prepare chooses the segment for p, rolling it if due, and opens it unless p is buffered. It does
// not block readers.
func (s *Store) prepare(p *part) error {
	l := p.l
	if l.failed != nil {
		return fmt.Errorf("append to %s: %w: log is being repaired: %w", l.id, topology.ErrUnavailable, l.failed)
	}
	if err := s.choose(p); err != nil {
		return err
	}
	if l.strays {
		if err := s.sweepStrays(l); err != nil {
			return notWritten(l, err)
		}
	}
	var err error
	if p.isNew {
		p.handle, err = s.create(l, p.seg, anew)
	} else if !s.reserveBuffer(p) {
		p.handle, err = s.acquire(l, p.seg, mustExist)
	}
	if err != nil {
		return notWritten(l, err)
	}
	return nil
}

// choose finds the segment that a part goes to, or thinks of a new one.
func (s *Store) choose(p *part) error {
	l, version := p.l, topology.Version(0)
	for _, a := range p.appends {
		version = max(version, a.Version)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := s.load(l); err != nil {
		return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrUnavailable, err)
	}
	for _, a := range p.appends {
		if last := max(l.stretches.last(), l.filling); a.Version != version || version < last {
			return fmt.Errorf("append to %s: %w: batch has version %d, log has version %d", l.id, topology.ErrUnavailable, a.Version, last)
		}
	}
	base, err := l.place(p, s.cfg.Replicated)
	if err != nil {
		return err
	}
	if n := len(l.segs); n > 0 && base == l.end && !s.mustRoll(l, l.segs[n-1], p.size) {
		p.seg = l.segs[n-1]
		p.pos = p.seg.size
	} else {
		p.seg, p.isNew = &segment{base: base, first: noTime, max: noTime}, true
	}
	return nil
}

// mustRoll says whether n more bytes go to a new segment. The caller holds l.mu.
func (s *Store) mustRoll(l *log, seg *segment, n int64) bool {
	if l.roll {
		return true
	}
	if seg.size == 0 {
		return false
	}
	bytes, age := s.segmentLimits(l.id.Topic)
	if seg.size+n > bytes {
		return true
	}
	first := l.last.first
	return first != noTime && ageOf(s.cfg.Now(), first).Abs() >= age // ahead by as much: the clock was wrong
}

// segmentLimits are the size and age at which segments of a topic roll. Retention removes whole segments, so they are kept
// to a quarter of what it keeps.
func (s *Store) segmentLimits(topic [16]byte) (int64, time.Duration) {
	const smallest = 64 << 10
	bytes, age := s.cfg.SegmentBytes, s.cfg.SegmentAge
	p, ok := s.cfg.Policy(topic)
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

// create makes the file of a new segment, and the directory of its log where there is none.
func (s *Store) create(l *log, seg *segment, mode openMode) (*handle, error) {
	seg.fresh = true
	if len(l.segs) == 0 {
		if err := s.fs.MkdirAll(s.paths.log(l.id)); err != nil {
			return nil, err
		}
		l.newDir = true
	}
	h, err := s.acquire(l, seg, mode)
	if err != nil {
		return nil, err
	}
	h.idx.mu.Lock()
	h.idx.loaded = true
	h.idx.mu.Unlock()
	return h, nil
}

// notWritten tells an append that failed before anything could count.
func notWritten(l *log, err error) error {
	if full(err) {
		return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrDiskFull, err)
	}
	return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrUnavailable, err)
}

// full says whether err means that the disk has no room.
func full(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// write assigns offsets to the batches of p and, unless they are buffered, appends them to their
// segment. A failed write is not journaled: it is truncated and counts as not written.
func (s *Store) write(p *part) error {
	l := p.l
	l.mu.Lock()
	p.next = max(l.end, p.gap.To)
	l.mu.Unlock()
	for i, a := range p.appends {
		a.Base = p.next
		if p.heads[i].BaseOffset != a.Base || p.heads[i].Version != a.Version { // else others may be reading the batch (P1)
			recordbatch.SetPosition(a.Batch, a.Base, a.Version)
			p.heads[i].BaseOffset, p.heads[i].Version = a.Base, a.Version
		}
		p.next = p.heads[i].Next()
		p.bufs = append(p.bufs, a.Batch)
	}
	if p.handle == nil {
		return nil
	}
	err := p.handle.writeBuffered()
	if err == nil {
		err = p.handle.WriteV(p.bufs, p.pos)
	}
	if err == nil {
		return nil
	}
	s.metrics.failures.Inc()
	cut := p.handle.Truncate(p.pos)
	if cut != nil || !full(err) {
		s.fail(l, errors.Join(err, cut))
	}
	if cut != nil && s.cfg.Flush == FlushInterval {
		return fmt.Errorf("append to %s: %w: %w", l.id, topology.ErrOutcomeUnknown, err)
	}
	return notWritten(l, err)
}

// fail makes a log refuse appends until Repair has written it again and checked it.
func (s *Store) fail(l *log, err error) {
	if l.failed == nil {
		s.failing = append(s.failing, l)
		s.logger.Error().Err(err).Stringer("topic", l.id.Topic).Int32("partition", int32(l.id.Partition)).
			Msg("log failed; rejecting appends until it is repaired")
	}
	l.failed = err
	s.markDirty(l)
	nudge(s.mend)
}

// publish makes the batches of p visible to readers.
func (s *Store) publish(p *part) {
	l := p.l
	interval := int64(s.cfg.IndexInterval)
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := s.readable(l)
	if p.gap.To > 0 {
		l.gaps.add(p.gap.From, p.gap.To)
	}
	if p.isNew {
		l.attach(p.seg)
		l.roll = false
	}
	if p.handle == nil {
		p.seg.bufferAt(p.bufs, p.pos)
	} else {
		p.handle.idx.mu.Lock()
		defer p.handle.idx.mu.Unlock()
	}
	pos := p.pos
	for i, h := range p.heads {
		l.publish(p.seg, h, pos)
		if p.handle != nil {
			p.handle.idx.add(indexEntry{offset: h.BaseOffset, pos: pos, time: max(p.seg.max, h.AppendTime())}, interval)
		}
		pos += int64(len(p.appends[i].Batch))
	}
	if p.isNew { // by our clock: a segment shall not roll at once, whatever the chunks say
		p.seg.first = s.cfg.Now().UnixMilli()
		l.noteLast()
	}
	if n := len(l.segs); p.flushed && (n == 1 || !l.segs[n-2].dirty()) { // the dirty segments stay the last ones
		p.seg.synced, p.seg.direct = p.seg.size, true
		if p.seg.fresh {
			p.seg.fresh, l.newDir = false, false
		}
	}
	l.lsn = s.journal.lsn
	s.markDirty(l)
	if now := s.readable(l); s.cfg.Replicated && now > seen {
		p.hw = now
	}
}
