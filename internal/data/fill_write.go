package data

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
)

// write overwrites the damaged bytes. A crash midway affects only bytes that were already damaged.
func (m overwrite) write(l *log) error {
	d := m.damage
	bufs, size := runBytes(m.batches)
	first, next := m.batches[0].BaseOffset, m.batches[len(m.batches)-1].Next()
	pos, err := m.position()
	if err != nil {
		return err
	}
	h, err := l.files.Acquire(l.id, m.seg, segment.MustExist)
	if err != nil {
		return err
	}
	defer l.files.Release(h)
	if err := h.WriteV(bufs, pos); err != nil {
		return err
	}
	err = h.Flush()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil { // appends to the same file may be lost too
		l.markSuspect()
		return err
	}
	i := slices.Index(l.damaged, d)
	if i < 0 {
		return nil
	}
	l.damaged = slices.Clone(l.damaged)
	switch {
	case size == d.End-d.Pos:
		l.damaged = slices.Delete(l.damaged, i, i+1)
	case first == d.From:
		l.damaged[i].From, l.damaged[i].Pos = next, d.Pos+size
	default:
		l.damaged[i].To, l.damaged[i].End = first, pos
	}
	return nil
}

func runBytes(run []fillBatch) (bufs [][]byte, size int64) {
	for _, c := range run {
		bufs = append(bufs, c.bytes)
		size += int64(len(c.bytes))
	}
	return bufs, size
}

// convertLost durably turns the lost ranges into gaps, so that recovery recognizes a partly written
// replacement. It blocks commits, because the checkpoint must not be ahead of the files.
func (f *filler) convertLost(l *log, plan *fillPlan) error {
	if len(plan.lost) == 0 {
		return nil
	}
	f.writes.commitMu.Lock()
	defer f.writes.commitMu.Unlock()
	l.mu.Lock()
	for _, d := range plan.lost {
		l.damageToGap(d)
	}
	l.mu.Unlock()
	f.writes.markDirty(l)
	if plan.flush = f.checkpoints.flushNow(l); plan.flush.err != nil {
		return plan.flush.err
	}
	return f.saveState(l, plan.flush.state)
}

// saveState durably stores a checkpoint of l, which replaces any that is still unsaved.
func (f *filler) saveState(l *log, state checkpoint.Log) error {
	f.unsavedMu.Lock()
	delete(f.checkpoints.unsaved, l.id)
	f.unsavedMu.Unlock()
	return f.db.PutLog(l.id, state)
}

// damageToGap turns d into a gap, and removes a segment that has nothing else. The caller holds mu.
func (l *log) damageToGap(d segment.Damage) {
	l.gaps.Add(max(d.From, l.start), d.To)
	l.damaged = slices.DeleteFunc(slices.Clone(l.damaged), func(known segment.Damage) bool { return known == d })
	i := l.segmentFor(d.Base)
	if i < 0 || l.segs[i].Base != d.Base {
		return
	}
	if i == len(l.segs)-1 {
		l.roll = true // its file does not end with a batch
	}
	if d.Pos > 0 {
		return
	}
	l.files.Drop(l.segs[i])
	l.grow(-l.segs[i].Size)
	l.segs = slices.Delete(slices.Clone(l.segs), i, i+1)
	l.refreshTail()
	l.cursors.list = nil
	l.strayFiles = true
}

// writeRuns durably writes the runs to new or existing segment files.
func (p *fillPlan) writeRuns() error {
	if p.newDir {
		if err := p.log.fs.MkdirAll(p.log.dir.LogPath(p.log.id)); err != nil {
			return err
		}
	}
	created := false
	for i := range p.runs {
		run := &p.runs[i]
		bufs, _ := runBytes(run.batches)
		if run.into != nil && run.extend(p.log, bufs) {
			continue
		}
		run.into = nil
		created = true
		base := run.batches[0].BaseOffset
		if err := p.log.dir.WriteSegment(p.log.id, base, bufs); err != nil {
			return fmt.Errorf("write segment %d: %w", base, err)
		}
	}
	if !created && !p.newDir {
		return nil
	}
	return p.log.dir.SyncDirs(p.log.id, p.newDir)
}

// extend writes the run after the last batch of its segment, and reports whether that succeeded. It
// first truncates anything that a failed fill left there.
func (run *fillRun) extend(l *log, bufs [][]byte) bool {
	base := run.batches[0].BaseOffset
	v, err := l.view(base - 1)
	if err != nil || v.handle == nil {
		return false
	}
	defer l.files.Release(v.handle)
	if v.seg != run.into || v.until != base {
		return false
	}
	place, err := v.seek(base - 1)
	if err != nil {
		return false
	}
	w := v.scanner(place, nil, l.cfg.IndexInterval)
	for w.Next < base {
		h, _, err := w.Peek(true)
		if err != nil {
			return false
		}
		w.Skip(h)
	}
	run.pos = w.Pos
	return v.handle.Truncate(w.Pos) == nil && v.handle.WriteV(bufs, w.Pos) == nil && v.handle.Sync() == nil
}

// checkpointRuns stores a checkpoint that includes the runs, after which they survive a crash.
func (f *filler) checkpointRuns(l *log, plan *fillPlan) error {
	n := plan.flush.state
	for _, run := range plan.runs {
		for _, c := range run.batches {
			insertFilled(&n.Spans, &n.Gaps, n.End, c)
		}
		n.Bytes += run.size
		if run.into != nil {
			n.Bytes += run.pos - run.into.Size
			continue
		}
		n.Segments++
		if seg := run.segment(); !n.Last.Exists || seg.Base > n.Last.Base {
			n.Last = checkpoint.Tail{Base: seg.Base, Size: seg.Size, FirstTime: seg.FirstTime, MaxTime: seg.MaxTime, Exists: true}
			n.Roll = true
		}
	}
	n.Oldest = noTime
	return f.saveState(l, n)
}

func (run *fillRun) segment() *segment.Segment {
	first := run.batches[0]
	return &segment.Segment{Base: first.BaseOffset, Size: run.size, Synced: run.size, FirstTime: first.AppendTime(), MaxTime: run.newest()}
}

func (run *fillRun) newest() int64 {
	t := noTime
	for _, c := range run.batches {
		t = max(t, c.AppendTime())
	}
	return t
}

// insertFilled moves a batch from the gaps to the spans.
func insertFilled(table *span.Table, holes *span.Gaps, end topology.Offset, c fillBatch) {
	held := c.Next()
	if g, ok := holes.At(held); ok {
		held = g.To
	}
	if held >= end {
		held = maxOffset
	}
	table.Insert(c.Version, c.BaseOffset, c.Next(), held)
	holes.Remove(c.BaseOffset, c.Next())
}

// publishRuns makes the runs visible to readers. The log may have grown since the plan was made.
func (f *filler) publishRuns(l *log, plan *fillPlan) {
	f.writes.commitMu.Lock()
	defer f.writes.commitMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, run := range plan.runs {
		for _, c := range run.batches {
			insertFilled(&l.spans, &l.gaps, l.end, c)
		}
		if run.into != nil {
			run.publishExtension(l)
			continue
		}
		seg := run.segment()
		l.insertSegment(seg)
		l.grow(seg.Size)
		if seg == l.segs[len(l.segs)-1] {
			l.roll = true // it may end before the log does
			l.newest = run.batches[len(run.batches)-1].AppendTime()
		}
	}
	l.oldest = noTime
	f.writes.markDirty(l)
}

// publishExtension adds the run to the segment that it extended. The caller holds log.mu.
func (run *fillRun) publishExtension(l *log) {
	seg := run.into
	l.grow(run.pos + run.size - seg.Size)
	seg.Size, seg.Synced = run.pos+run.size, run.pos+run.size
	if seg.MaxTime != noTime {
		seg.MaxTime = max(seg.MaxTime, run.newest())
	}
	h, _ := l.files.Lookup(seg)
	if h == nil {
		return // the index is extended when the file is opened
	}
	defer l.files.Release(h)
	h.Index.Lock()
	defer h.Index.Unlock()
	pos := run.pos
	for _, c := range run.batches {
		h.Index.Add(index.Entry{Offset: c.BaseOffset, Pos: pos, Time: c.AppendTime()}, int64(l.cfg.IndexInterval))
		pos += int64(len(c.bytes))
	}
}

// saveIndexes writes the new index entries of the extended segments, which no checkpoint visits.
// Otherwise the first read after a restart would scan the segment. The caller holds flushMu.
func (p *fillPlan) saveIndexes() {
	l := p.log
	for _, run := range p.runs {
		if run.into == nil {
			continue
		}
		h, _ := l.files.Lookup(run.into)
		if h == nil {
			continue
		}
		_ = h.Index.Save(l.dir.IndexFile(l.id, run.into.Base), run.pos+run.size) // an index can be rebuilt
		l.files.Release(h)
	}
}
