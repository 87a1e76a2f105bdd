package data

import (
	"errors"
	"fmt"
	"io"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// replay applies the journal records that each log's checkpoint does not cover. It is idempotent.
// Records are synced one by one, so only the last can be torn. An earlier corrupt one is damage.
func (rec *recovery) replay(list []journal.Record, after, skip uint64) error {
	var buf []byte
	expected := after + 1
	for i, r := range list {
		if r.LSN == skip {
			expected = r.LSN + 1
			continue
		}
		items, b, err := r.Read(buf)
		buf = b
		if errors.Is(err, journal.ErrCorrupt) && r.Carried {
			if r.LSN <= after { // otherwise the copy is unfinished, and the journal has the record
				rec.reportCorrupt(r.LSN)
			}
			continue
		}
		if errors.Is(err, journal.ErrCorrupt) {
			if i < len(list)-1 {
				rec.reportCorrupt(r.LSN)
			} else if err := rec.replayTorn(r, buf); err != nil {
				return fmt.Errorf("replay journal record %d: %w", r.LSN, err)
			}
			expected = r.LSN + 1
			continue
		}
		if err != nil {
			return fmt.Errorf("read journal %s: %w", r.File.Name, err)
		}
		if !r.Carried {
			if r.LSN > expected && !rec.salvage {
				rec.reportCorrupt(expected)
			}
			expected = r.LSN + 1
		}
		rec.report.JournalRecords++
		for _, e := range items {
			rec.report.JournalBytes += int64(len(e.Batches))
			if err := rec.replayEntry(r.LSN, e.Entry, e.Batches); err != nil {
				return fmt.Errorf("replay journal record %d for %s: %w", r.LSN, e.Log, err)
			}
		}
	}
	return nil
}

func (rec *recovery) reportCorrupt(lsn uint64) {
	rec.report.JournalDamaged++
	rec.logger.Error().Uint64("lsn", lsn).Msg("commit journal record is damaged")
}

// relocation redirects the journaled batches of a segment, from position at on, to another segment.
type relocation struct {
	from, to topology.Offset
	at       int64
}

// replayEntry writes and publishes the batches b of an entry. b is nil for a direct commit.
func (rec *recovery) replayEntry(lsn uint64, e journal.Entry, b []byte) error {
	l := rec.logAtStart(e.Log)
	if l == nil || lsn <= l.lsn {
		return nil
	}
	if e.IsGap() { // the entry that follows advances l.lsn
		return rec.replayGap(l, e)
	}
	if m, ok := rec.relocations[e.Log]; ok && e.Segment == m.from && e.Pos >= m.at {
		if b == nil {
			var err error
			if b, err = rec.readDirect(l, e); err != nil {
				return err
			}
		}
		e.Segment, e.Pos = m.to, e.Pos-m.at
	}
	seg, h, err := rec.replaySegment(l, e)
	if err != nil || h == nil {
		return err
	}
	if b, err = replayBytes(h, e, b); err != nil && !vfs.IsNoSpace(err) {
		// The file has bad blocks, so this batch and the later ones go to a new file.
		withLog(rec.logger.Warn().Err(err), e.Log).Int64("segment", int64(e.Segment)).
			Msg("segment is unwritable; replaying the journal into a new file")
		rec.files.Release(h)
		rec.files.Drop(seg)
		if e.Pos > 0 {
			rec.relocations[e.Log] = relocation{from: e.Segment, at: e.Pos, to: e.First}
			e.Segment, e.Pos = e.First, 0
		} else if err := rec.recreateSegment(l, seg, b); err != nil {
			return err
		}
		if seg, h, err = rec.replaySegment(l, e); err != nil || h == nil {
			return err
		}
		b, err = replayBytes(h, e, b)
	}
	defer rec.files.Release(h)
	if err != nil {
		return err
	}
	l.mu.Lock()
	v := view{log: l, seg: seg, base: seg.Base, handle: h, size: seg.Size, until: l.end, end: l.end, spans: l.spans}
	l.mu.Unlock()
	if _, err := v.indexEntries(); err != nil {
		return err
	}
	rec.publishEntry(l, seg, h, e, b)
	l.lsn = lsn
	rec.writes.markDirty(l)
	return nil
}

// readDirect returns the batches of a direct commit, which only their original segment holds.
func (rec *recovery) readDirect(l *log, e journal.Entry) ([]byte, error) {
	_, h, err := rec.replaySegment(l, e)
	if err != nil || h == nil {
		return nil, err
	}
	defer rec.files.Release(h)
	return replayBytes(h, e, nil)
}

// replayGap restores a gap, except where segments show that it was filled since.
func (rec *recovery) replayGap(l *log, e journal.Entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	var held []OffsetRange
	for i, seg := range l.segs {
		if seg.Base >= e.First && seg.Base < e.Next {
			held = append(held, OffsetRange{From: seg.Base, To: l.segmentEnd(i)})
		}
	}
	l.gaps.Add(max(e.First, l.start), e.Next)
	for _, r := range held {
		l.gaps.Remove(r.From, r.To)
	}
	if e.Next > l.end {
		l.end, l.roll = e.Next, true
	}
	return nil
}

// recreateSegment replaces a segment's file with a copy that starts with b.
func (rec *recovery) recreateSegment(l *log, seg *segment.Segment, b []byte) error {
	size, err := rec.dir.Size(l.id, seg.Base)
	if err != nil {
		return err
	}
	f, err := rec.dir.OpenSegment(l.id, seg.Base, segment.MustExist)
	if err != nil {
		return err
	}
	defer f.Close()
	all := make([]byte, max(size, int64(len(b))))
	if _, err := vfs.ZeroBadBlocks(f).ReadAt(all, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	copy(all, b)
	return l.replaceFile(seg, all)
}

// replayBytes writes b, or reads the batches of the entry if b is nil, and returns them.
func replayBytes(h *segment.Handle, e journal.Entry, b []byte) ([]byte, error) {
	if b != nil {
		return b, h.WriteV([][]byte{b}, e.Pos)
	}
	b = make([]byte, e.Size)
	_, err := vfs.ZeroBadBlocks(h).ReadAt(b, e.Pos)
	return b, vfs.IgnoreEOF(err) // reads will report the damage
}

// replaySegment finds or creates the segment of an entry. The handle is nil if retention removed it.
func (rec *recovery) replaySegment(l *log, e journal.Entry) (*segment.Segment, *segment.Handle, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return nil, nil, err
	}
	for _, seg := range l.segs {
		if seg.Base == e.Segment {
			h, err := rec.files.Acquire(l.id, seg, segment.MayExist)
			return seg, h, err
		}
	}
	if e.Next <= l.start {
		if e.Next > l.end {
			l.end, l.roll = e.Next, true // the remaining segments end earlier
		}
		l.spans.Add(e.Version, e.First)
		return nil, nil, nil
	}
	seg := segment.New(e.Segment, 0)
	h, err := l.createSegment(seg, segment.MayExist)
	if err != nil {
		return nil, nil, err
	}
	if len(l.segs) == 0 || e.Segment > l.last.Base {
		if e.Pos == 0 {
			l.end = max(l.end, e.Segment)
		}
		l.roll = false
	}
	l.insertSegment(seg)
	return seg, h, nil
}

// publishEntry adds the batches of a replayed entry to the log.
func (rec *recovery) publishEntry(l *log, seg *segment.Segment, h *segment.Handle, e journal.Entry, b []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.Synced = min(seg.Synced, e.Pos)
	pos, next := e.Pos, e.First
	h.Index.Lock()
	defer h.Index.Unlock()
	for len(b) > 0 {
		head, err := parseBatch(b, next, e)
		if err != nil {
			break
		}
		l.publish(seg, head, pos)
		h.Index.Add(index.Entry{Offset: head.BaseOffset, Pos: pos, Time: max(seg.MaxTime, head.AppendTime())}, int64(rec.cfg.IndexInterval))
		b, pos, next = b[head.Size():], pos+int64(head.Size()), head.Next()
	}
	l.gaps.Remove(e.First, e.Next) // scanPastCheckpoint may have assumed a gap here
	l.spans.Add(e.Version, e.First)
	if end := e.Pos + int64(e.Size); seg.Size < end {
		l.grow(end - seg.Size)
		seg.Size = end
	}
	l.end = max(l.end, e.Next)
	l.refreshTail()
}

// parseBatch verifies that b starts with the batch of e at offset next.
func parseBatch(b []byte, next topology.Offset, e journal.Entry) (recordbatch.Header, error) {
	h, err := recordbatch.Check(b)
	if err == nil && (h.BaseOffset != next || h.Version != e.Version || h.Next() > e.Next) {
		err = journal.ErrCorrupt
	}
	return h, err
}
