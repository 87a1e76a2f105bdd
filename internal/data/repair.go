package data

import (
	"errors"
	"fmt"
	"io"

	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// repairer recovers from failed writes and syncs while the store runs.
type repairer struct {
	*env
	events      *logEvents
	writes      *writeState
	checkpoints *checkpointer
	truncator   *truncator
}

// Repair writes again what failed and checks it: segments whose write or flush failed, then the journal. It answers false
// when something is still failing; Run tries again after a moment. Nothing to repair is true.
//
// After a failed flush nobody can tell which bytes are on disk, and the next flush does not say (F21). So all bytes of
// the segment that are not known to be durable are written again, from the page cache if they pass their checksums, else
// from the journal, and flushed.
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
		// The round that failed is cut off below: first make sure that no replay finds its record.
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
	still := r.writes.failing[:0]
	for _, l := range r.writes.failing {
		if l.failed != nil && !l.dropped {
			still = append(still, l)
		}
	}
	r.writes.failing = still
	r.writes.commitMu.Unlock()
	if !broken {
		return len(still) == 0
	}
	if err := r.recreateJournal(); err != nil {
		r.logger.Error().Err(err).Msg("failed to recreate commit journal")
		return false
	}
	return len(still) == 0
}

// recreateJournal checkpoints everything that the failed journal still holds and replaces its files. The round that failed
// was cut off from its logs before, and its record is passed over from now on.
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

// repairLog writes the unflushed bytes of a log again and cuts what was never committed. No append goes to it meanwhile.
// The caller holds flushMu.
func (r *repairer) repairLog(l *log) error {
	if l.truncating { // before the files are shortened: the note must say so first
		r.writes.commitMu.Lock()
		err := r.truncator.finishTruncation(l)
		r.writes.commitMu.Unlock()
		if err != nil {
			return err
		}
	}
	l.mu.Lock()
	segs := l.segs
	untils := make([]topology.Offset, len(segs))
	for i := range segs {
		untils[i] = l.segmentEnd(i)
	}
	stretches := l.spans
	l.mu.Unlock()
	first := max(0, len(segs)-1)
	for first > 0 && segs[first-1].Dirty() {
		first--
	}
	for i := first; i < len(segs); i++ { // upwards, so that the dirty segments stay the last ones when one fails
		seg := segs[i]
		if err := r.rewrite(l, seg, untils[i], stretches); err != nil {
			return fmt.Errorf("repair segment %d of %s: %w", seg.Base, l.id, err)
		}
		seg.DropBuffer()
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

// maxRepairAttempts is how often a segment is written again in place before its unflushed bytes go to another file.
const maxRepairAttempts = 3

// rewrite writes the bytes of a segment from the last durable one on again, cuts the file behind them and flushes it.
// Where that fails again and again, the blocks of the file are bad: the bytes are written elsewhere.
func (r *repairer) rewrite(l *log, seg *segment.Segment, until topology.Offset, stretches span.Table) error {
	b, err := r.readUnflushed(l, seg, until, stretches)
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

// readUnflushed reads the bytes of a segment that are not known to be durable, from its file or else from the journal. The
// file is opened anew.
func (r *repairer) readUnflushed(l *log, seg *segment.Segment, until topology.Offset, stretches span.Table) ([]byte, error) {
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
	if seg.VerifyTail(b, until, stretches) {
		return b, nil
	}
	if err := r.writes.journal.CopyBatches(l.id, seg.Base, seg.Synced, b); err != nil {
		return nil, err
	}
	if !seg.VerifyTail(b, until, stretches) {
		withLog(r.logger.Error(), l.id).Int64("segment", int64(seg.Base)).
			Msg("data lost in a failed flush cannot be recovered locally")
	}
	return b, nil
}

// writeBack writes b behind the durable bytes of a segment.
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

// relocate writes b, the bytes behind the durable ones of a segment, to a file of its own: one that takes the place of the
// segment when nothing in it was durable, else a new segment that begins where the durable bytes end. A replay of the
// journal, which does not know of that, comes to the same contents.
func (r *repairer) relocate(l *log, seg *segment.Segment, b []byte) error {
	if len(b) == 0 { // only the cut failed: what lies behind is passed over once another segment follows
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
	l.strayFiles = true // should this fail, a file is left that must not lie between good segments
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
