package data

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// A swap replaces adjacent segments with their compacted copy:
//
//  1. The copy becomes durable under a temporary name.
//  2. A swapIntent becomes durable. From here on, recovery completes the swap.
//  3. The copy is renamed over the first segment, and readers switch to it.
//  4. The other segments are removed, the log is checkpointed, and the intent is deleted.
//
// After an I/O error the swap stays in log.swap. It is completed before anything else rewrites or
// fills the log.

// swapIntent says that a file of Size bytes replaces the segments in [Base, Until). Its fields are
// its stored layout.
type swapIntent struct {
	Base, Until topology.Offset
	Size        int64
}

type pendingSwap struct {
	swapIntent
	old, new *segment // old is the first replaced segment
}

// freezeBelow ensures that neither appends nor journal replay write to the segments that begin below
// limit. The caller holds flushMu.
func (s *Store) freezeBelow(l *log, limit topology.Offset) error {
	if err := s.finishSwap(l); err != nil {
		return err
	}
	err := s.editSegments(l, func() error {
		l.roll = l.roll || l.last.ok && l.last.base < limit
		return nil
	})
	if err == nil {
		err = s.checkpointLocked(true)
	}
	return err
}

// editSegments runs edit on a loaded log between two group commits, and schedules the log for the
// next checkpoint. The caller holds flushMu.
func (s *Store) editSegments(l *log, edit func() error) error {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.gone {
		return topology.ErrUnknownTopic
	}
	if err := s.load(l); err != nil {
		return err
	}
	s.markDirty(l)
	return edit()
}

// replaceSegments replaces l.segs[i:j] in memory. Reads in progress start over instead of reporting
// damage. The caller is within editSegments.
func (s *Store) replaceSegments(l *log, i, j int, with ...*segment) {
	for _, seg := range l.segs[i:j] {
		s.files.drop(seg)
		l.grow(-seg.size)
	}
	for _, seg := range with {
		l.grow(seg.size)
	}
	l.segs = slices.Concat(l.segs[:i], with, l.segs[j:])
	l.segCount, l.oldest = int32(len(l.segs)), noTime
	l.cuts++
	l.noteLast()
	l.forget()
}

// swapIn replaces old with the output of w, unless the log has changed there since the pass began.
func (s *Store) swapIn(l *log, w *segmentWriter, old []extent, fills int64) error {
	err := w.finish()
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	if err == nil && (compactionOf(l).Fills != fills || !l.holds(old[0].seg) || s.Info(l.id).End < w.next) {
		err = ErrCompactionDeferred
	}
	if err != nil {
		w.file.remove()
		return err
	}
	l.swap = &pendingSwap{swapIntent{w.seg.base, w.next, w.seg.size}, old[0].seg, w.seg}
	s.metrics.compactedRecords.Add(float64(w.removed))
	return s.finishSwap(l)
}

func (l *log) holds(seg *segment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.segs, seg)
}

// finishSwap runs the remaining steps of the log's swap, if it has one. The caller holds flushMu.
func (s *Store) finishSwap(l *log) error {
	if l.swap == nil {
		return nil
	}
	if l.holds(l.swap.old) { // otherwise it was replaced already, or removed by retention
		if err := s.installSwap(l, l.swap); err != nil {
			return err
		}
	}
	if err := s.removeReplaced(l, l.swap.Base+1, l.swap.Until); err != nil {
		return err
	}
	if err := s.checkpointLocked(true); err != nil {
		return err
	}
	err := s.kv.Update(true, func(_ func(key, value []byte), del func(key []byte)) { del(logKey(keySwap, l.id)) })
	if err == nil {
		l.swap = nil
	}
	return err
}

func (s *Store) installSwap(l *log, swap *pendingSwap) error {
	if err := s.putFixed(keySwap, l, swap.swapIntent); err != nil {
		return err
	}
	// An open file defers freeing the old blocks until the locks are released.
	h, err := s.acquire(l, swap.old, mustExist)
	if err != nil {
		return err
	}
	defer s.files.release(h)
	return s.editSegments(l, func() error {
		s.files.drop(swap.old) // no reader may open the new file as the old segment
		if err := s.renameToSegment(l, s.paths.temp(l.id, compactedName), swap.Base); err != nil {
			return err
		}
		s.replaceSegments(l, l.segmentFor(swap.Base), l.segmentFor(swap.Until-1)+1, swap.new)
		l.swapDamage(swap.swapIntent)
		return nil
	})
}

// renameToSegment makes a file the segment at base. Its index is rebuilt on first use.
func (s *Store) renameToSegment(l *log, name string, base topology.Offset) error {
	if err := s.fs.Remove(s.paths.file(l.id, base, indexExt)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.fs.Rename(name, s.paths.file(l.id, base, segmentExt))
}

// removeReplaced durably removes the segment files in [from, to) that are not among l.segs.
func (s *Store) removeReplaced(l *log, from, to topology.Offset) error {
	bases, err := s.listSegments(l.id)
	if len(bases) == 0 {
		return err
	}
	l.mu.Lock()
	bases = slices.DeleteFunc(bases, func(base topology.Offset) bool {
		i := l.segmentFor(base)
		return base < from || base >= to || i >= 0 && l.segs[i].base == base
	})
	l.mu.Unlock()
	// Recovery without the database has no intent, so a rename must be durable before any removal.
	err = s.fs.SyncDir(s.paths.log(l.id))
	for i := 0; i < len(bases) && err == nil; i++ {
		err = s.removeFiles(l.id, bases[i])
	}
	if err != nil || len(bases) == 0 {
		return err
	}
	return s.fs.SyncDir(s.paths.log(l.id))
}

// recoverSwap completes an interrupted swap of a log that is not loaded yet.
func (s *Store) recoverSwap(l *log, swap swapIntent) error {
	if err := s.renameToSegment(l, s.paths.temp(l.id, compactedName), swap.Base); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.removeReplaced(l, swap.Base+1, swap.Until); err != nil {
		return err
	}
	if l.last.ok && swap.Base <= l.last.base && l.last.base < swap.Until {
		l.last.base, l.last.size = swap.Base, swap.Size
	}
	n := s.note(l)
	n.cutting = l.cutting
	return s.kv.Update(true, func(put func(key, value []byte), del func(key []byte)) {
		put(logKey(keyLog, l.id), n.encode())
		del(logKey(keySwap, l.id))
	})
}
