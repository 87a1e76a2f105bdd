package data

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
)

// replayTorn handles a corrupt last record. It is probably torn and unacknowledged, but may be
// damaged, so entries that still decode are replayed if their batches are intact in the segments.
func (rec *recovery) replayTorn(r journal.Record, body []byte) error {
	var gap journal.Entry // precedes the next entry
	for i := range r.Count {
		e, ok := journal.DecodeEntry(body[i*journal.EntrySize:])
		if ok && e.IsGap() {
			gap = e
			continue
		}
		before := gap
		gap = journal.Entry{}
		follows := before.Log == e.Log && before.Next == e.Segment && before.Next == e.First
		if !ok || rec.logs.lookup(e.Log) == nil && e.Segment > 0 && !follows {
			continue
		}
		end := topology.Offset(0)
		if l := rec.logs.lookup(e.Log); l != nil {
			end = l.end
		}
		if follows && before.First == end {
			end = before.Next
		}
		b, err := rec.intactBatches(e, end)
		if err != nil {
			return err
		}
		if b == nil {
			continue
		}
		if follows {
			if err := rec.replayEntry(r.LSN, before, nil); err != nil {
				return err
			}
		}
		if err := rec.replayEntry(r.LSN, e, b); err != nil {
			return err
		}
	}
	return nil
}

// intactBatches reads an entry's batches from the segment; nil unless they are valid and begin at end.
func (rec *recovery) intactBatches(e journal.Entry, end topology.Offset) ([]byte, error) {
	if l := rec.logs.lookup(e.Log); l != nil && (l.last.Exists && (e.Segment < l.last.Base || e.Segment == l.last.Base && e.Pos != l.last.Size) || e.First != end) {
		return nil, nil
	}
	f, err := rec.dir.OpenSegment(e.Log, e.Segment, segment.MustExist)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	if size, err := f.Size(); err != nil || size < e.Pos+int64(e.Size) {
		return nil, err
	}
	b := make([]byte, e.Size)
	if _, err := f.ReadAt(b, e.Pos); err != nil {
		return nil, err
	}
	next := e.First
	for rest := b; len(rest) > 0; {
		h, err := parseBatch(rest, next, e)
		if err != nil {
			return nil, nil
		}
		rest, next = rest[h.Size():], h.Next()
	}
	if next != e.Next {
		return nil, nil
	}
	return b, nil
}

// scanPastCheckpoint recovers a log without a journal. It keeps the intact batches that follow the
// checkpoint. The first torn one ends the log, and trimFiles truncates the rest.
//
// With salvage, damage that valid batches follow does not end the log. The log starts at its marker, not
// at its first segment: the leader corrects a start that is too low, but one that is too high would
// make other replicas delete records (P9).
//
// The offsets between two intact files become a gap. With continuePastTorn, so do those after a torn
// file. Either the machine did not restart, so the torn write was a fill and the later appends were
// acknowledged, or the replica counts as new and fetches what it lacks (P5).
func (rec *recovery) scanPastCheckpoint(l *log) error {
	l.mu.Lock()
	err := l.load()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	bases, err := rec.dir.List(l.id)
	if err != nil {
		return err
	}
	intact := true
	if n := len(l.segs); n > 0 && !l.roll {
		if intact, err = rec.scanTail(l, l.segs[n-1]); err != nil {
			return err
		}
		if !intact && !rec.salvage && !rec.continuePastTorn {
			return nil
		}
	}
	for _, base := range bases {
		if base < l.end || l.last.Exists && base <= l.last.Base {
			continue
		}
		seg := &segment.Segment{Base: base, FirstTime: noTime, MaxTime: noTime, Fresh: true}
		l.mu.Lock()
		was, hadGaps := l.end, l.gaps
		if intact || rec.continuePastTorn {
			l.gaps.Add(max(l.end, l.start), base)
		}
		l.end = base
		l.insertSegment(seg)
		l.roll, l.newDir = false, true
		l.mu.Unlock()
		if intact, err = rec.scanTail(l, seg); err != nil {
			return err
		}
		if seg.Size == 0 {
			l.removeEmptySegment(seg)
			l.end, l.gaps = was, hadGaps
		}
		if !intact && !rec.salvage && !rec.continuePastTorn {
			return nil
		}
	}
	return nil
}

// scanTail adds the batches after a segment's known end, and reports whether they fill the file.
func (rec *recovery) scanTail(l *log, seg *segment.Segment) (bool, error) {
	h, err := rec.files.Acquire(l.id, seg, segment.MustExist)
	if err != nil {
		return false, err
	}
	defer rec.files.Release(h)
	size, err := h.Size()
	if err != nil {
		return false, err
	}
	if size == seg.Size {
		return true, nil
	}
	v := view{log: l, seg: seg, base: seg.Base, handle: h, size: seg.Size, until: l.end, spans: l.spans}
	if _, err := v.indexEntries(); err != nil {
		return false, err
	}
	w := segment.Scanner{File: h, Size: size, Until: 1<<63 - 1, AnyVersion: true, MinVersion: l.spans.Last(), Pos: seg.Size, Next: l.end, Step: rec.cfg.IndexInterval}
	seg.Synced = min(seg.Synced, seg.Size)
	for {
		head, _, err := w.Peek(true)
		switch {
		case err == nil:
			l.mu.Lock()
			l.publish(seg, head, w.Pos)
			h.Index.Add(index.Entry{Offset: head.BaseOffset, Pos: w.Pos, Time: max(seg.MaxTime, head.AppendTime())}, int64(rec.cfg.IndexInterval))
			l.mu.Unlock()
			w.MinVersion = head.Version
			w.Skip(head)
		case errors.Is(err, io.EOF):
			return true, nil
		case errors.Is(err, segment.ErrDamaged) && rec.salvage:
			if _, err := w.Resync(nil); err != nil {
				return false, err
			}
			if w.Pos >= w.Size {
				return false, nil
			}
		case errors.Is(err, segment.ErrDamaged):
			return false, nil
		default:
			return false, fmt.Errorf("read segment %d: %w", seg.Base, err)
		}
	}
}
