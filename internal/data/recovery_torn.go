package data

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/topology"
)

// replayTorn looks at the last record, which cannot be read. Most likely it is torn and was never acknowledged; but it may
// be damaged. Where its entries can still be made out and the chunks they name are whole in the segments, these are kept.
func (rec *recovery) replayTorn(r journal.Record, body []byte) error {
	var gap journal.Entry // before the next entry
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

// intactBatches reads the chunks of an entry from their segment; nil if they are not there, or do not begin at end.
func (rec *recovery) intactBatches(e journal.Entry, end topology.Offset) ([]byte, error) {
	name := rec.dir.SegmentPath(e.Log, e.Segment)
	size, err := rec.fs.Stat(name)
	if errors.Is(err, fs.ErrNotExist) || err == nil && size < e.Pos+int64(e.Size) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if l := rec.logs.lookup(e.Log); l != nil && (l.last.Exists && (e.Segment < l.last.Base || e.Segment == l.last.Base && e.Pos != l.last.Size) || e.First != end) {
		return nil, nil
	}
	f, err := rec.fs.Open(name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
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

// scanPastCheckpoint takes in the chunks that the files hold beyond what is noted of a log: where there is no journal to tell, a
// chunk that is whole and follows without a gap is kept. The first that does not ends the log there, and tidy cuts the rest.
//
// Where the notes are lost (salvage) the log is made from its files alone: its start is the first segment, its stretches
// are those of the chunks, and damage with good chunks behind it does not end it. In a replicated store its start is 0 then: one
// that is too high would make others drop what they hold (P9), while one that is too low is corrected by the leader.
//
// What lies between two files that are whole is a gap in a replicated store: it is fetched from others whether it was ever
// here or not. In two cases (passTorn) that is so behind a file that is not whole, too. Where the machine has not restarted, all that was written is there: the torn end is what a Fill was writing, into a gap, and what was
// appended behind the gap was acknowledged. Where it has, under FlushInterval, a replica counts as new (P5), and gets back from
// others what it lacks.
func (rec *recovery) scanPastCheckpoint(l *log, noted bool) error {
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
	if !rec.cfg.Replicated && !noted && len(bases) > 0 && (rec.salvage || bases[0] <= l.start) {
		l.start = max(l.start, bases[0])
		l.end = bases[0]
	}
	whole := true
	if n := len(l.segs); n > 0 && !l.roll {
		if whole, err = rec.scanTail(l, l.segs[n-1]); err != nil {
			return err
		}
		if !whole && !rec.salvage && !rec.continuePastTorn {
			return nil
		}
	}
	for _, base := range bases {
		if base < l.end || l.last.Exists && base <= l.last.Base || base > max(l.end, l.start) && !rec.salvage && !rec.cfg.Replicated {
			continue
		}
		seg := &segment.Segment{Base: base, FirstTime: noTime, MaxTime: noTime, Fresh: true}
		l.mu.Lock()
		was, hadGaps := l.end, l.gaps
		if rec.cfg.Replicated && (whole || rec.continuePastTorn) {
			l.gaps.Add(max(l.end, l.start), base)
		}
		l.end = base
		l.insertSegment(seg)
		l.roll = false
		l.newDir = true
		l.mu.Unlock()
		if whole, err = rec.scanTail(l, seg); err != nil {
			return err
		}
		if seg.Size == 0 {
			l.removeEmptySegment(seg)
			if rec.cfg.Replicated {
				l.end, l.gaps = was, hadGaps
			}
		}
		if !whole && !rec.salvage && !rec.continuePastTorn {
			return nil
		}
	}
	return nil
}

// scanTail takes in the chunks behind the known end of a segment, and says whether they reach to the end of its file.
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
