package data

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
)

// truncator shortens logs at either end.
type truncator struct {
	*env
	db          checkpoint.DB
	writes      *writeState
	checkpoints *checkpointer
	startMoves  atomic.Uint64 // see Store.StartMoves
}

// SetStart durably raises the start of a log (P9), and removes the segments below it. A start beyond the
// end empties the log. The error wraps topology.ErrUnavailable while a failed Truncate is unfinished.
func (s *Store) SetStart(id topology.LogID, start topology.Offset) error {
	l := s.logs.lookup(id)
	if l == nil {
		if start <= 0 {
			return nil
		}
		if l = s.logs.getOrCreate(id); l == nil {
			return fmt.Errorf("set the start of %s to %d: %w", id, start, topology.ErrUnknownTopic)
		}
	}
	if id.IsInternal() { // the snapshot that replaces the removed records must survive a power failure
		if err := s.Flush(id, maxOffset); err != nil {
			return fmt.Errorf("set the start of %s to %d: %w", id, start, err)
		}
	}
	s.checkpoints.flushMu.Lock()
	defer s.checkpoints.flushMu.Unlock()
	return s.truncator.setStarts([]startMove{{l, start}})
}

// StartMoves counts the changes of log start offsets. While it is unchanged, so are they.
func (s *Store) StartMoves() uint64 { return s.truncator.startMoves.Load() }

// setStarts raises the starts of several logs. They are durable before any file is removed, so a file
// that a crash brings back is removed again. The caller holds flushMu.
func (t *truncator) setStarts(moves []startMove) error {
	for _, m := range moves {
		l := m.log
		l.mu.Lock()
		first, end := l.start, l.end
		l.mu.Unlock()
		if l.truncating {
			return fmt.Errorf("set the start of %s to %d: %w: truncation in progress", l.id, m.start, topology.ErrUnavailable)
		}
		if m.start > maxOffset {
			return fmt.Errorf("set the start of %s to %d: %w", l.id, m.start, &OutOfRange{Start: first, End: end})
		}
	}
	for batch := range slices.Chunk(moves, checkpoint.MaxLogsPerUpdate) {
		moved := map[topology.LogID]topology.Offset{}
		for _, m := range batch {
			if m.start > m.log.start && !m.log.dropped {
				moved[m.log.id] = m.start
			}
		}
		if err := t.db.PutStarts(moved); err != nil {
			return fmt.Errorf("set the start of %d logs: %w", len(moves), err)
		}
	}
	var errs []error
	for _, m := range moves {
		if m.start > m.log.start && !m.log.dropped {
			m.log.markStart(m.start)
		}
		below, err := t.moveStart(m.log, m.start)
		errs = append(errs, err)
		for _, seg := range below {
			t.files.Drop(seg)
			errs = append(errs, t.dir.Remove(m.log.id, seg.Base))
		}
	}
	return errors.Join(errs...)
}

// markStart repeats a durable start in the log's directory, where it outlasts the database. A failure
// must not stop retention, and the next move or Open makes up for it.
func (l *log) markStart(start topology.Offset) {
	if err := l.dir.MarkStart(l.id, l.start, start); err != nil {
		withLog(l.logger.Warn().Err(err), l.id).Msg("failed to write start marker")
	}
}

// moveStart raises the start in memory, between two commits, and returns the segments to remove.
func (t *truncator) moveStart(l *log, start topology.Offset) ([]*segment.Segment, error) {
	t.writes.commitMu.Lock()
	defer t.writes.commitMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if start <= l.start || l.dropped {
		return nil, nil
	}
	t.startMoves.Add(1) // under l.mu, so that an Info after StartMoves sees the new start
	if start > l.end {
		l.end, l.roll = start, true
	}
	if err := l.load(); err != nil {
		l.setStart(start) // the next successful load removes the segments
		return nil, err
	}
	l.setStart(start)
	n := 0
	for n < len(l.segs) && l.segmentEnd(n) <= start {
		n++
	}
	below := l.segs[:n]
	l.segs = l.segs[n:len(l.segs):len(l.segs)]
	for _, seg := range below {
		l.grow(-seg.Size)
		t.metrics.retired.Add(float64(seg.Size))
	}
	if len(l.segs) > 0 {
		l.spans.TrimBelow(l.segs[0].Base)
	} else {
		l.spans.TrimBelow(l.end)
	}
	l.refreshTail()
	l.cursors.list = nil
	l.dropDamage(start)
	t.writes.markDirty(l)
	return below, nil
}

// Truncate durably shortens a log to end (P4), which must be a batch boundary or lie in a gap or
// damaged range. It fails with *OutOfRange below the start, and with ErrBelowHighWatermark. After an
// I/O error the log rejects appends until it is repaired, and the call must be repeated.
func (s *Store) Truncate(id topology.LogID, end topology.Offset) error {
	l := s.logs.lookup(id)
	if l == nil {
		return nil
	}
	s.checkpoints.flushMu.Lock()
	defer s.checkpoints.flushMu.Unlock()
	s.writes.commitMu.Lock()
	defer s.writes.commitMu.Unlock()
	l.mu.Lock()
	first, was, hw := l.start, l.end, l.hw.get()
	l.mu.Unlock()
	switch {
	case l.dropped || end >= was:
		return nil
	case end < first:
		return fmt.Errorf("truncate %s at %d: %w", id, end, &OutOfRange{Start: first, End: was})
	case end < hw:
		return fmt.Errorf("truncate %s at %d: %w (%d)", id, end, ErrBelowHighWatermark, hw)
	}
	if err := s.truncator.truncate(l, end); err != nil {
		return fmt.Errorf("truncate %s at %d: %w", id, end, err)
	}
	return nil
}

func (t *truncator) truncate(l *log, end topology.Offset) error {
	if l.failed != nil {
		return fmt.Errorf("%w: log is being repaired: %w", topology.ErrUnavailable, l.failed)
	}
	pos, ragged, err := l.truncationPoint(end)
	if err != nil {
		return err
	}
	return t.truncateAt(l, end, pos, ragged)
}

// truncateAt syncs the log and truncates it at a result of truncationPoint.
func (t *truncator) truncateAt(l *log, end topology.Offset, pos int64, ragged bool) error {
	newest := l.newestBelow(end)
	if err := t.checkpoints.flushNow(l).err; err != nil {
		return err
	}
	l.newDir = false
	l.mu.Lock()
	for _, seg := range l.truncateInMemory(end, pos, ragged) {
		t.files.Drop(seg)
	}
	l.newest = newest
	l.mu.Unlock()
	return t.truncateOnDisk(l)
}

func (t *truncator) truncateOnDisk(l *log) (err error) {
	l.truncating = true
	if err = t.finishTruncation(l); err != nil {
		t.writes.fail(l, err)
	}
	return err
}

// newestBelow returns the append time of the last batch below end, or else a later one.
func (l *log) newestBelow(end topology.Offset) int64 {
	if res, _, err := l.read(max(end-1, 0), end, 1, nil); err == nil && len(res.Batches) > 0 {
		return res.Batches[0].Header.AppendTime()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest // the batch is missing or damaged, and may be far newer than those before it
}

// finishTruncation applies a truncation in memory to the disk. After an error, repair repeats it.
//
//  1. Store the shorter checkpoint, marked as truncating. Recovery now replays no earlier record,
//     and completes the truncation.
//  2. Truncate and remove the files.
//  3. Store the checkpoint without the mark.
func (t *truncator) finishTruncation(l *log) error {
	l.mu.Lock()
	n, segs := l.state(), l.segs
	l.mu.Unlock()
	l.lsn = t.writes.journal.LSN
	n.LSN, n.Truncating = l.lsn, true
	delete(t.checkpoints.unsaved, l.id)
	if err := t.db.PutLog(l.id, n); err != nil {
		return err
	}
	err := l.removeOtherSegments(segs)
	if last := len(segs) - 1; err == nil && last >= 0 {
		err = l.truncateFile(segs[last], segs[last].Size)
	}
	if err != nil {
		return err
	}
	n.Truncating = false
	if err := t.db.PutLog(l.id, n); err != nil {
		return err
	}
	l.truncating = false
	return nil
}

// truncationPoint returns the position of the batch that begins at end, or -1 if no segment holds that
// offset. ragged is set if end lies in a gap or damaged range, whose lower part stays missing.
func (l *log) truncationPoint(end topology.Offset) (pos int64, ragged bool, err error) {
	v, err := l.view(end)
	if err != nil {
		return 0, false, err
	}
	if v.handle == nil {
		return -1, true, nil
	}
	defer l.files.Release(v.handle)
	place, err := v.seek(end)
	if err != nil {
		return 0, false, err
	}
	w := v.scanner(place, nil, l.cfg.IndexInterval)
	for w.Next < end {
		h, _, err := w.Peek(true)
		switch {
		case err == nil:
			w.Skip(h)
		case errors.Is(err, segment.ErrDamaged) || errors.Is(err, io.EOF):
			d, err := v.skipDamage(&w, err)
			if err != nil {
				return 0, false, err
			}
			if d.To > end {
				return d.Pos, true, nil
			}
		default:
			return 0, false, err
		}
	}
	if w.Next != end {
		return 0, false, fmt.Errorf("%w: offset is not a batch boundary", topology.ErrInvalid)
	}
	return w.Pos, false, nil
}

// truncateInMemory shortens the log, and returns the segments to remove. The caller holds mu.
func (l *log) truncateInMemory(end topology.Offset, pos int64, ragged bool) []*segment.Segment {
	i := l.segmentFor(end)
	keep := max(i, 0)
	if pos != 0 {
		keep = i + 1
	}
	if pos > 0 {
		seg := l.segs[i]
		l.grow(pos - seg.Size)
		seg.Size, seg.Synced = pos, min(seg.Synced, pos)
	}
	beyond := l.segs[keep:]
	for _, seg := range beyond {
		l.grow(-seg.Size)
	}
	l.segs = l.segs[:keep:keep]
	l.gaps.Remove(end, l.end)
	l.end, l.flushed = end, min(l.flushed, end)
	l.rewrites++
	l.spans.Truncate(end)
	l.refreshTail()
	l.cursors.list = nil
	for n := len(l.damaged); n > 0 && l.damaged[n-1].To > end; n-- {
		if d := &l.damaged[n-1]; d.From < end {
			d.To = end
			continue
		}
		l.damaged = l.damaged[:n-1]
	}
	l.roll = keep > 0 && (ragged || pos <= 0) // the last segment may end before the log does
	return beyond
}

// LastSegment returns the offsets that the next Discard would delete.
func (s *Store) LastSegment(id topology.LogID) (OffsetRange, error) {
	l := s.logs.lookup(id)
	if l == nil {
		return OffsetRange{}, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.load()
	last := OffsetRange{From: l.start, To: l.end}
	if n := len(l.segs); n > 1 {
		last.From = max(l.start, l.segs[n-1].Base)
	}
	return last, err
}

// Discard durably deletes the last segment of a log that other brokers store (P6), and reports
// whether more remain. Appends to all logs wait meanwhile, so a call deletes only one file. Unlike
// SetStart, it leaves the start offset alone: the records count as missing, and repair can fetch
// them again. It does nothing unless the segment lies within confirmed.
func (s *Store) Discard(id topology.LogID, confirmed OffsetRange) (more bool, _ error) {
	l := s.logs.lookup(id)
	if l == nil {
		return false, nil
	}
	s.checkpoints.flushMu.Lock()
	defer s.checkpoints.flushMu.Unlock()
	s.writes.commitMu.Lock()
	defer s.writes.commitMu.Unlock()
	last, err := s.LastSegment(id)
	if l.dropped || last.From < confirmed.From || last.To > confirmed.To {
		return false, nil
	}
	if err == nil {
		err = l.failed
	}
	if err == nil {
		err = s.truncator.dropLastSegment(l)
	}
	if err != nil {
		return false, fmt.Errorf("discard %s: %w", id, err)
	}
	return len(l.segs) > 0 && l.end > l.start, nil
}

// dropLastSegment truncates a log by one segment. With the only segment it truncates to the start,
// which need not be a batch boundary. The caller holds flushMu and commitMu.
func (t *truncator) dropLastSegment(l *log) error {
	l.mu.Lock()
	if err := l.load(); err != nil || len(l.segs) == 0 {
		l.mu.Unlock()
		return err
	}
	if base := l.segs[len(l.segs)-1].Base; len(l.segs) > 1 && base > l.start {
		l.mu.Unlock()
		return t.truncateAt(l, base, 0, false)
	}
	for _, seg := range l.truncateInMemory(l.start, 0, false) {
		t.files.Drop(seg)
	}
	l.spans, l.oldest, l.newest = span.Table{}, noTime, noTime
	l.countHole()
	l.mu.Unlock()
	return t.truncateOnDisk(l)
}
