package data

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// replay applies the journal to the logs: everything in it was acknowledged, or nearly so, and may be missing in the
// segments. A log's note tells which records it has already (lsn). Replaying twice does the same as once.
//
// Rounds are flushed one after the other, so only the last record can be torn: a record that cannot be read with good ones
// behind it is damage, and what it held may still be found in the segments.
func (rec *recovery) replay(list []journal.Record, after, skip uint64) error {
	var buf []byte
	expected := after + 1
	for i, r := range list {
		if r.LSN == skip {
			expected = r.LSN + 1
			continue
		}
		entries, chunks, b, err := r.Read(buf)
		buf = b
		if errors.Is(err, journal.ErrCorrupt) && r.Carried {
			if r.LSN <= after { // else the journal itself has it still: the copy was not finished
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
		rec.report.JournalBytes += int64(len(chunks))
		for _, e := range entries {
			var b []byte
			if r.Kind == journal.KindBatches {
				b, chunks = chunks[:e.Size], chunks[e.Size:]
			}
			if err := rec.replayEntry(r.LSN, e, b); err != nil {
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

// relocation says that what the journal holds for a segment, from some position on, goes to another segment.
type relocation struct {
	from topology.Offset
	at   int64
	to   topology.Offset
}

// replayEntry puts the chunks b of one log in their place; nil means that they are there already.
func (rec *recovery) replayEntry(lsn uint64, e journal.Entry, b []byte) error {
	l := rec.logAtStart(e.Log)
	if l == nil || lsn <= l.lsn {
		return nil
	}
	if e.IsGap() { // the chunks behind it move l.lsn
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
		// The blocks of the file are bad: what was meant for it from here on goes to a file of its own.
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

// replayGap leaves a gap again, but for what files hold there where they had to tell: with the notes it is lost that a gap was
// filled.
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

// recreateSegment replaces the file of a segment by one with the same bytes, but for b at its front.
func (rec *recovery) recreateSegment(l *log, seg *segment.Segment, b []byte) error {
	name := rec.dir.SegmentPath(l.id, seg.Base)
	size, err := rec.fs.Stat(name)
	if err != nil {
		return err
	}
	f, err := rec.fs.Open(name, os.O_RDONLY)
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

// replayBytes writes the chunks of an entry, or reads them where they are there already. It returns the chunks.
func replayBytes(h *segment.Handle, e journal.Entry, b []byte) ([]byte, error) {
	if b != nil {
		return b, h.WriteV([][]byte{b}, e.Pos)
	}
	b = make([]byte, e.Size)
	_, err := vfs.ZeroBadBlocks(h).ReadAt(b, e.Pos)
	if errors.Is(err, io.EOF) {
		err = nil // it is damaged, and reads will tell
	}
	return b, err
}

// replaySegment finds or makes the segment of an entry. A nil handle says that there is nothing to do: the log begins
// behind the entry, and its segment is gone with what lay there.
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
			l.end, l.roll = e.Next, true // what is left of the log ends before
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

// publishEntry makes the chunks of a replayed entry part of the log.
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
	l.gaps.Remove(e.First, e.Next) // made where files had to tell, and more was in the journal
	l.spans.Add(e.Version, e.First)
	if end := e.Pos + int64(e.Size); seg.Size < end {
		l.grow(end - seg.Size)
		seg.Size = end
	}
	l.end = max(l.end, e.Next)
	l.refreshTail()
}

// parseBatch reads the header at the front of b, which must be the chunk of e that begins at offset next.
func parseBatch(b []byte, next topology.Offset, e journal.Entry) (recordbatch.Header, error) {
	h, err := recordbatch.Check(b)
	if err != nil {
		return h, err
	}
	if h.BaseOffset != next || h.Version != e.Version || h.Next() > e.Next {
		return h, journal.ErrCorrupt
	}
	return h, nil
}
