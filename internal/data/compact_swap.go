package data

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/spill"
)

// compactor splits closed segments, and swaps adjacent ones for their compacted copy:
//
//  1. The copy becomes durable under a temporary name.
//  2. A checkpoint.SwapIntent becomes durable. From here on, recovery completes the swap.
//  3. The copy is renamed over the first segment, and readers switch to it.
//  4. The other segments are removed, the log is checkpointed, and the intent is deleted.
//
// Readers see either the old segments or the copy. After an I/O error the swap stays in log.swap,
// and is completed before anything else rewrites or fills the log.
type compactor struct {
	*env
	db          checkpoint.DB
	writes      *writeState
	checkpoints *checkpointer
}

type pendingSwap struct {
	checkpoint.SwapIntent
	old, new *segment.Segment // old is the first replaced segment
}

// freezeBelow ensures that neither appends nor journal replay write to the segments that begin below
// limit. The caller holds flushMu.
func (cp *compactor) freezeBelow(l *log, limit topology.Offset) error {
	if err := cp.finishSwap(l); err != nil {
		return err
	}
	err := cp.writes.editSegments(l, func() error {
		l.roll = l.roll || l.last.Exists && l.last.Base < limit
		return nil
	})
	if err == nil {
		err = cp.checkpoints.runLocked(true)
	}
	return err
}

// swapIn replaces old with the output of w, unless the log has changed there since the pass began.
func (cp *compactor) swapIn(l *log, w *segmentWriter, old []extent, fills int64) error {
	err := w.finish()
	cp.checkpoints.flushMu.Lock()
	defer cp.checkpoints.flushMu.Unlock()
	if err == nil && (compactionOf(l).Fills != fills || !l.hasSegment(old[0].seg) || l.info().End < w.next) {
		err = ErrCompactionDeferred
	}
	if err != nil {
		w.file.Remove()
		return err
	}
	l.swap = &pendingSwap{checkpoint.SwapIntent{Base: w.seg.Base, Until: w.next, Size: w.seg.Size}, old[0].seg, w.seg}
	cp.metrics.compactedRecords.Add(float64(w.removed))
	return cp.finishSwap(l)
}

// finishSwap runs the remaining steps of the log's swap, if it has one. The caller holds flushMu.
func (cp *compactor) finishSwap(l *log) error {
	if l.swap == nil {
		return nil
	}
	if l.hasSegment(l.swap.old) { // otherwise it was replaced already, or removed by retention
		if err := cp.installSwap(l, l.swap); err != nil {
			return err
		}
	}
	if err := l.removeReplaced(l.swap.Base+1, l.swap.Until); err != nil {
		return err
	}
	if err := cp.checkpoints.runLocked(true); err != nil {
		return err
	}
	err := cp.db.DeleteSwap(l.id)
	if err == nil {
		l.swap = nil
	}
	return err
}

func (cp *compactor) installSwap(l *log, swap *pendingSwap) error {
	if l.dropped {
		return topology.ErrUnknownTopic
	}
	if err := cp.db.PutSwap(l.id, swap.SwapIntent); err != nil {
		return err
	}
	// An open file defers freeing the old blocks until the locks are released.
	h, err := cp.files.Acquire(l.id, swap.old, segment.MustExist)
	if err != nil {
		return err
	}
	defer cp.files.Release(h)
	return cp.writes.editSegments(l, func() error {
		cp.files.Drop(swap.old) // no reader may open the new file as the old segment
		if err := cp.dir.RenameToSegment(l.id, cp.dir.TempPath(l.id, compactedName), swap.Base); err != nil {
			return err
		}
		l.replaceSegments(l.segmentFor(swap.Base), l.segmentFor(swap.Until-1)+1, swap.new)
		l.swapDamage(swap.SwapIntent)
		return nil
	})
}

// removeReplaced durably removes the segment files in [from, to) that are not among l.segs.
func (l *log) removeReplaced(from, to topology.Offset) error {
	bases, err := l.dir.List(l.id)
	if len(bases) == 0 {
		return err
	}
	l.mu.Lock()
	bases = slices.DeleteFunc(bases, func(base topology.Offset) bool {
		i := l.segmentFor(base)
		return base < from || base >= to || i >= 0 && l.segs[i].Base == base
	})
	l.mu.Unlock()
	// Recovery without the database has no intent, so a rename must be durable before any removal.
	err = l.fs.SyncDir(l.dir.LogPath(l.id))
	for i := 0; i < len(bases) && err == nil; i++ {
		err = l.dir.Remove(l.id, bases[i])
	}
	if err != nil || len(bases) == 0 {
		return err
	}
	return l.fs.SyncDir(l.dir.LogPath(l.id))
}

// saveCompaction makes c the state of l, durably. The caller holds flushMu.
func (cp *compactor) saveCompaction(l *log, c checkpoint.Compaction) error {
	if c.Aging <= c.Horizon {
		c.Aging, c.AgingSince = c.Cleaned, cp.cfg.Now().UnixMilli()
	}
	if l.dropped {
		return topology.ErrUnknownTopic
	}
	if err := cp.db.PutCompaction(l.id, c); err != nil {
		return err
	}
	l.compaction.Store(&c)
	return nil
}

// segmentWriter writes a compacted segment. It merges adjacent empty batches of one generation that
// have no producer.
type segmentWriter struct {
	file      *spill.TempFile
	seg       *segment.Segment
	spans     span.Table
	written   topology.Offset // end of the batches in the file
	next      topology.Offset // [written, next) is empty and not written yet
	emptyTime int64           // its last append time
	removed   int             // records
}

const compactedName = "segment"

func newSegmentWriter(l *log, base topology.Offset) *segmentWriter {
	return &segmentWriter{file: l.scratch().NewTempFile(compactedName), seg: segment.New(base, 0), spans: l.copySpans(), written: base, next: base}
}

func (w *segmentWriter) append(h recordbatch.Header, batch []byte) error {
	if w.seg.FirstTime == noTime { // offsets before the first batch are below the log start
		w.seg.FirstTime, w.next, w.emptyTime = h.AppendTime(), h.BaseOffset, h.AppendTime()
	}
	w.seg.MaxTime = max(w.seg.MaxTime, h.AppendTime())
	mergeable := h.Records == 0 && h.ProducerID < 0
	if !mergeable || h.Version != w.spans.At(w.written) || h.Next()-w.written > recordbatch.MaxSpan {
		if err := w.writeEmpty(); err != nil {
			return err
		}
	}
	if w.next, w.emptyTime = h.Next(), h.AppendTime(); mergeable {
		return nil
	}
	w.written = w.next
	_, err := w.file.Write(batch)
	return err
}

func (w *segmentWriter) writeEmpty() error {
	for w.written < w.next {
		h := recordbatch.Header{Version: w.spans.At(w.written), BaseTimestamp: w.emptyTime, MaxTimestamp: w.emptyTime}
		batch, h := new(recordbatch.Builder).Rebuild(nil, h.Covering(w.written, min(w.next, w.written+recordbatch.MaxSpan)), nil)
		if _, err := w.file.Write(batch); err != nil {
			return err
		}
		w.written = h.Next()
	}
	return nil
}

// finish makes the segment durable under its temporary name.
func (w *segmentWriter) finish() error {
	if err := w.writeEmpty(); err != nil {
		return err
	}
	w.seg.Size, w.seg.Synced = w.file.Size, w.file.Size
	return w.file.Finish()
}
