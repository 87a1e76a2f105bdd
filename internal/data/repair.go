package data

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// repairer recovers from failed writes and syncs while the store runs. After a failed sync, any byte
// since the last successful one may be lost, and later syncs do not report it (F21). So, under flushMu:
//
//  1. If the journal failed, durably tell recovery to skip its last record.
//  2. Rewrite each failed log's unflushed bytes from the page cache, or from the journal if they fail
//     their checksums, truncate the uncommitted rest, and sync. If that keeps failing, use a new file.
//  3. If the journal failed, take a checkpoint and recreate it.
type repairer struct {
	*env
	writes      *writeState
	checkpoints *checkpointer
	truncator   *truncator
}

// Repair rewrites failed logs and then a failed journal, and reports whether nothing is left failing.
func (s *Store) Repair() bool { return s.repairer.repair() }

func (r *repairer) repair() bool {
	r.checkpoints.flushMu.Lock()
	defer r.checkpoints.flushMu.Unlock()
	r.writes.commitMu.Lock()
	r.events.queueMu.Lock()
	for _, l := range r.events.suspects {
		if l.failed == nil && !l.dropped {
			r.writes.fail(l, errSuspect)
		}
	}
	r.events.suspects = nil
	r.events.queueMu.Unlock()
	failing, broken, lsn := r.writes.failing, r.writes.journalErr != nil, r.writes.journal.LSN
	r.writes.commitMu.Unlock()
	if broken && r.checkpoints.skip != lsn {
		// The failed commit is truncated below, so recovery must first be told to skip its record.
		r.checkpoints.skip = lsn
		if err := r.checkpoints.saveRunMarker(false); err != nil {
			r.checkpoints.skip = 0
			r.logger.Error().Err(err).Msg("cannot discard failed group commit")
			return false
		}
	}
	for _, l := range failing {
		if l.dropped {
			continue
		}
		err := r.repairLog(l)
		r.writes.commitMu.Lock()
		if err == nil {
			l.failed, l.repairAttempts = nil, 0
			l.mu.Lock()
			l.suspect = false
			l.mu.Unlock()
			withLog(r.logger.Info(), l.id).Msg("log repaired")
		} else {
			l.failed = err
			l.repairAttempts++
		}
		r.writes.commitMu.Unlock()
	}
	r.writes.commitMu.Lock()
	r.writes.failing = slices.DeleteFunc(r.writes.failing, func(l *log) bool { return l.failed == nil || l.dropped })
	r.writes.failedLogs.Store(int64(len(r.writes.failing)))
	repaired := len(r.writes.failing) == 0
	r.writes.commitMu.Unlock()
	if broken {
		if err := r.recreateJournal(); err != nil {
			r.logger.Error().Err(err).Msg("failed to recreate commit journal")
			return false
		}
	}
	return repaired
}

// recreateJournal checkpoints everything that the failed journal holds, and replaces its files.
func (r *repairer) recreateJournal() error {
	err := r.checkpoints.runLocked(false)
	r.writes.commitMu.Lock()
	defer r.writes.commitMu.Unlock()
	if err != nil && r.writes.journal.Released.Load() < r.writes.journal.LSN {
		return err
	}
	if err := r.writes.journal.Recreate(); err != nil {
		return err
	}
	r.writes.journalErr = nil
	r.logger.Info().Msg("commit journal recreated; accepting appends")
	return nil
}

// repairLog rewrites the unflushed bytes of a failed log. The caller holds flushMu.
func (r *repairer) repairLog(l *log) error {
	if l.truncating { // the checkpoint must be stored before the files shrink
		r.writes.commitMu.Lock()
		err := r.truncator.finishTruncation(l)
		r.writes.commitMu.Unlock()
		if err != nil {
			return err
		}
	}
	l.mu.Lock()
	segs, spans := l.segs, l.spans
	untils := make([]topology.Offset, len(segs))
	for i := range segs {
		untils[i] = l.segmentEnd(i)
	}
	l.mu.Unlock()
	first := max(0, len(segs)-1)
	for first > 0 && segs[first-1].Dirty() {
		first--
	}
	for i := first; i < len(segs); i++ { // ascending, so that the dirty segments stay the last ones
		seg := segs[i]
		if err := r.rewrite(l, seg, untils[i], spans); err != nil {
			return fmt.Errorf("repair segment %d of %s: %w", seg.Base, l.id, err)
		}
	}
	for _, seg := range segs {
		seg.Repaired()
	}
	if len(segs) == 0 {
		return nil
	}
	if l.strayFiles {
		l.mu.Lock()
		segs = l.segs
		l.mu.Unlock()
		if err := l.removeOtherSegments(segs); err != nil {
			return err
		}
		l.strayFiles = false
	}
	if err := r.dir.SyncDirs(l.id, l.newDir); err != nil {
		return err
	}
	l.newDir = false
	return nil
}

// maxRepairAttempts is how often a segment is rewritten in place before its tail is relocated.
const maxRepairAttempts = 3

// rewrite makes the unflushed bytes of a segment durable, in place or in a new file.
func (r *repairer) rewrite(l *log, seg *segment.Segment, until topology.Offset, spans span.Table) error {
	b, err := r.readUnflushed(l, seg, until, spans)
	if err != nil {
		return err
	}
	err = r.writeBack(l, seg, b)
	if err == nil || l.repairAttempts < maxRepairAttempts {
		return err
	}
	withLog(r.logger.Warn().Err(err), l.id).Int64("segment", int64(seg.Base)).
		Msg("segment is unwritable; moving its tail to a new file")
	return r.relocate(l, seg, b)
}

// readUnflushed reopens a segment and reads its unflushed bytes, from the journal if they are bad.
func (r *repairer) readUnflushed(l *log, seg *segment.Segment, until topology.Offset, spans span.Table) ([]byte, error) {
	r.files.Drop(seg)
	b := make([]byte, seg.Size-seg.Synced)
	if len(b) == 0 {
		return nil, nil
	}
	h, err := r.files.Acquire(l.id, seg, segment.MayExist)
	if err != nil {
		return nil, err
	}
	defer r.files.Release(h)
	if _, err := vfs.ZeroBadBlocks(h).ReadAt(b, seg.Synced); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if seg.VerifyTail(b, until, spans) {
		return b, nil
	}
	if err := r.writes.journal.CopyBatches(l.id, seg.Base, seg.Synced, b); err != nil {
		return nil, err
	}
	if !seg.VerifyTail(b, until, spans) {
		withLog(r.logger.Error(), l.id).Int64("segment", int64(seg.Base)).
			Msg("data lost in a failed flush cannot be recovered locally")
	}
	return b, nil
}

// writeBack durably writes b after the synced bytes of a segment, and truncates the rest.
func (r *repairer) writeBack(l *log, seg *segment.Segment, b []byte) error {
	h, err := r.files.Acquire(l.id, seg, segment.MayExist)
	if err != nil {
		return err
	}
	defer r.files.Release(h)
	if len(b) > 0 {
		if err := h.WriteV([][]byte{b}, seg.Synced); err != nil {
			return err
		}
	}
	if err := h.Truncate(seg.Size); err != nil {
		return err
	}
	if err := h.Sync(); err != nil {
		return err
	}
	l.mu.Lock()
	seg.Synced, seg.Fresh = seg.Size, false
	l.mu.Unlock()
	return nil
}

// relocate writes b, the unflushed bytes of a segment, to a new segment, or replaces the file if none
// of it was durable. A journal replay that does not know of the move yields the same records.
func (r *repairer) relocate(l *log, seg *segment.Segment, b []byte) error {
	if len(b) == 0 { // only the truncation failed; the excess is ignored once another segment follows
		l.roll = true
		return nil
	}
	r.files.Drop(seg)
	if seg.Synced == 0 {
		return l.replaceFile(seg, b)
	}
	head, err := recordbatch.ParseHeader(b)
	if err != nil {
		return err
	}
	l.strayFiles = true // in case of failure
	to := &segment.Segment{Base: head.BaseOffset, FirstTime: seg.FirstTime, MaxTime: seg.MaxTime}
	l.mu.Lock()
	h, err := l.createSegment(to, segment.Overwrite)
	l.mu.Unlock()
	if err != nil {
		return err
	}
	defer r.files.Release(h)
	if err := h.WriteSync([][]byte{b}, 0); err != nil {
		return err
	}
	if err := r.dir.SyncDirs(l.id, l.newDir); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	to.Size, seg.Size = int64(len(b)), seg.Synced
	to.Synced, to.Fresh = to.Size, false
	l.insertSegment(to)
	l.cursors.list = nil
	return nil
}
