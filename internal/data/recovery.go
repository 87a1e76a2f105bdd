package data

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/journal"
)

// recovery restores the acknowledged state during Open. A crash at any step is safe to repeat.
//
//  1. Load the checkpoints: each log's durable state as of some journal record.
//  2. Sync everything visible, so that a power loss cannot undo the last run's removals. Complete
//     interrupted topic drops, swaps and truncations. After a clean stop, that is all.
//  3. Replay the journal records that the checkpoints do not cover.
//  4. Truncate what lies beyond each log's end, which was never acknowledged. If there is no usable
//     journal, first keep the intact batches there (recovery_torn.go).
//  5. Take a checkpoint and release the journal.
//
// Invalid bytes beyond a checkpoint are torn, and removed. Those below it are damage, and reported.
type recovery struct {
	*env
	db          checkpoint.DB
	logs        *logTable
	writes      *writeState
	checkpoints *checkpointer
	repairer    *repairer

	report           *RecoveryReport
	unclean          bool                               // see Store.UncleanReboot
	continuePastTorn bool                               // a torn segment does not end a log that has later ones
	salvage          bool                               // the checkpoints are lost, so the files are the only source
	starts           map[topology.LogID]topology.Offset // start offsets that are stored apart from checkpoints
	relocations      map[topology.LogID]relocation      // segments that could not be written
}

func (rec *recovery) run() (err error) {
	began := time.Now()
	if rec.checkpoints.boot, err = rec.fs.BootID(); err != nil {
		return err
	}
	marker, found, err := rec.db.Run()
	if err == nil {
		err = rec.loadCheckpoints()
	}
	if err != nil {
		return err
	}
	topics, err := rec.fs.ReadDir(rec.dir.LogsPath())
	if err != nil {
		return err
	}
	rec.salvage = !found && len(topics) > 0
	rec.report.CheckpointsLost = rec.salvage
	rec.continuePastTorn = found && (marker.Boot == rec.checkpoints.boot || FlushPolicy(marker.Flush) == FlushInterval)
	rec.report.Clean = !found && !rec.salvage || marker.Clean
	if err := rec.recordReboot(found && !marker.Clean && FlushPolicy(marker.Flush) == FlushInterval && marker.Boot != rec.checkpoints.boot); err != nil {
		return err
	}
	// FlushInterval needs no journal, but must replay one that an earlier run left.
	if rec.writes.journal, err = journal.Open(rec.fs, journal.Dir(rec.cfg.Dir), rec.cfg.JournalBytes, rec.cfg.Flush != FlushInterval); err != nil {
		return err
	}
	rec.writes.journal.LSN = marker.LSN
	if !rec.report.Clean {
		if err := rec.fs.SyncAll(rec.cfg.Dir); err != nil {
			return err
		}
	}
	if found && !marker.Clean { // a synced update makes the earlier ones durable too
		if err := rec.db.PutRun(marker); err != nil {
			return err
		}
	}
	if err := rec.finishDrops(); err != nil {
		return err
	}
	if err := rec.recoverCompaction(); err != nil {
		return fmt.Errorf("recover compaction: %w", err)
	}
	if !rec.report.Clean {
		if err := rec.recoverLogs(marker); err != nil {
			return err
		}
	}
	rec.markStarts()
	if err := rec.writes.journal.FormatUnreadable(); err != nil {
		return err
	}
	if err := rec.writes.journal.DropCarried(nil); err != nil {
		return err
	}
	rec.writes.journal.Released.Store(rec.writes.journal.LSN)
	if err := rec.checkpoints.saveRunMarker(false); err != nil {
		return err
	}
	rec.report.Logs, rec.report.Took = rec.logs.count(), time.Since(began)
	rec.events.recovering = nil
	rec.logReport()
	return nil
}

// recordReboot keeps an unclean reboot marked until ForgetReboot, even across further restarts.
func (rec *recovery) recordReboot(now bool) error {
	marked, err := rec.db.Rebooted()
	if rec.unclean = now || marked; err != nil || !now {
		return err
	}
	for _, l := range rec.logs.all() { // the records below a higher one may be lost on all replicas
		l.hw.at.Store(int64(min(l.hw.get(), l.end)))
	}
	return rec.db.PutRebooted()
}

// loadCheckpoints creates the logs from their checkpoints and start offsets.
func (rec *recovery) loadCheckpoints() (err error) {
	if err = rec.db.Logs(rec.logs.restore); err == nil {
		rec.starts, err = rec.db.Starts()
	}
	if err != nil {
		return fmt.Errorf("read checkpoints: %w", err)
	}
	for id, start := range rec.starts {
		if l := rec.logs.lookup(id); l != nil {
			l.setStart(start)
		}
	}
	return nil
}

// logAtStart is logTable.getOrCreate for a log that may have a start offset but no checkpoint.
func (rec *recovery) logAtStart(id topology.LogID) *log {
	l := rec.logs.lookup(id)
	if l == nil {
		if l = rec.logs.getOrCreate(id); l != nil {
			l.start = rec.starts[id]
		}
	}
	return l
}

// markStarts writes the start markers that a crash has lost, or that an older release did not write.
func (rec *recovery) markStarts() {
	for _, l := range rec.logs.all() {
		if l.start > 0 && !rec.dir.HasStartMarker(l.id, l.start) {
			l.markStart(l.start)
		}
	}
}

// salvageLog rebuilds a log from its files. Only its marker has the offsets of a log without segments.
func (rec *recovery) salvageLog(id topology.LogID) error {
	start, err := rec.dir.MarkedStart(id)
	if err != nil {
		return err
	}
	rec.starts[id] = max(rec.starts[id], start)
	return rec.scanPastCheckpoint(rec.logAtStart(id))
}

func (rec *recovery) finishDrops() error {
	topics, err := rec.db.Dropped()
	if err != nil || len(topics) == 0 {
		return err
	}
	for _, t := range topics {
		var ids []topology.LogID
		for _, l := range rec.logs.removeTopic(t) {
			l.grow(-l.bytes)
			ids = append(ids, l.id)
		}
		for id := range rec.starts {
			if id.Topic == t {
				ids = append(ids, id)
				delete(rec.starts, id)
			}
		}
		if err := rec.db.DeleteLogs(ids); err != nil {
			return err
		}
		if err := rec.fs.RemoveAll(rec.dir.TopicPath(t)); err != nil {
			return err
		}
	}
	if err := rec.fs.SyncDir(rec.dir.LogsPath()); err != nil {
		return err
	}
	rec.checkpoints.purged = topics
	return nil
}

// recoverySpace is the disk space that recovery may need in addition to the replayed batches.
const recoverySpace = 1 << 20

// recoverLogs performs steps 3 to 5.
func (rec *recovery) recoverLogs(marker checkpoint.Run) error {
	list, highest, err := rec.writes.journal.Scan(marker.LSN)
	if err != nil {
		return err
	}
	if rec.writes.journal.Unreadable() {
		rec.report.JournalDamaged++
		rec.logger.Error().Msg("commit journal header is unreadable; recovering from segments")
	}
	// Without a trustworthy journal and checkpoints, intact batches beyond the checkpoints are kept.
	keep := rec.salvage || FlushPolicy(marker.Flush) == FlushInterval || rec.writes.journal.Unreadable() || journal.HasHoles(list, marker.LSN)
	// Another process may have filled the disk. If the reserve is too small, a write fails below.
	need := int64(recoverySpace)
	for _, r := range list {
		need += int64(r.Length)
	}
	if err := rec.reserve.Ensure(need); err != nil {
		rec.logger.Warn().Err(err).Msg("low disk space for recovery")
	}
	if err := rec.visitLogs(keep, true); err != nil {
		return err
	}
	if err := rec.replay(list, marker.LSN, marker.Skip); err != nil {
		return err
	}
	if err := rec.visitLogs(keep, false); err != nil {
		return err
	}
	for _, id := range slices.SortedFunc(maps.Keys(rec.starts), topology.CompareLogs) {
		rec.logAtStart(id) // it keeps its start even if nothing was flushed (P9)
	}
	rec.writes.journal.LSN = max(marker.LSN, marker.Skip, highest)
	for _, l := range rec.logs.all() {
		rec.writes.journal.LSN = max(rec.writes.journal.LSN, l.lsn) // an LSN is never reused
		if l.end < l.start {                                        // the records below the start were never flushed
			l.end, l.roll = l.start, true
		}
		rec.writes.markDirty(l)
	}
	for range maxRepairAttempts + 2 {
		if err = rec.checkpoints.run(true); err == nil {
			break
		}
		rec.repairer.repair()
	}
	return err
}

// visitLogs visits each log directory, before the replay if first is set and otherwise after it.
func (rec *recovery) visitLogs(keep, first bool) error {
	topics, err := rec.fs.ReadDir(rec.dir.LogsPath())
	if err != nil {
		return err
	}
	sort.Slice(topics, func(i, j int) bool { return topics[i].Name < topics[j].Name })
	for _, te := range topics {
		topic, err := uuid.Parse(te.Name)
		if err != nil || !te.Dir {
			continue
		}
		partitions, err := rec.fs.ReadDir(rec.dir.TopicPath(topic))
		if err != nil {
			return err
		}
		sort.Slice(partitions, func(i, j int) bool { return partitions[i].Name < partitions[j].Name })
		for _, pe := range partitions {
			p, err := strconv.ParseInt(pe.Name, 10, 32)
			if err != nil || p < 0 || !pe.Dir {
				continue
			}
			id := topology.LogID{Topic: topic, Partition: topology.Partition(p)}
			if err := rec.visitLog(id, keep, first); err != nil {
				return fmt.Errorf("recover %s: %w", id, err)
			}
		}
	}
	return nil
}

func (rec *recovery) visitLog(id topology.LogID, keep, first bool) error {
	l := rec.logs.lookup(id)
	switch {
	case first && l != nil && l.truncating:
		l.mu.Lock()
		defer l.mu.Unlock()
		err := l.load()
		l.truncating = false
		return err
	case first && rec.salvage:
		return rec.salvageLog(id)
	case first && keep:
		return rec.scanPastCheckpoint(rec.logAtStart(id))
	case first:
		return nil
	case l == nil:
		return rec.removeLog(id)
	default:
		return rec.trimFiles(l)
	}
}

// removeLog removes the directory of a log that has no acknowledged batch.
func (rec *recovery) removeLog(id topology.LogID) error {
	if err := rec.fs.RemoveAll(rec.dir.LogPath(id)); err != nil {
		return err
	}
	return rec.fs.SyncDir(rec.dir.TopicPath(id.Topic))
}

// trimFiles removes the segments that are not part of a log, and truncates torn tails.
func (rec *recovery) trimFiles(l *log) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	bases, err := rec.dir.List(l.id)
	if err != nil {
		return err
	}
	removed := false
	for _, base := range slices.Backward(bases) { // last first, so that a crash leaves no file that seems to follow
		i := l.segmentFor(base)
		if i < 0 || l.segs[i].Base != base {
			if err := l.discardSegment(base, "not part of the log"); err != nil {
				return err
			}
			removed = true
			continue
		}
		seg := l.segs[i]
		size, err := rec.dir.Size(l.id, base)
		if err != nil {
			return err
		}
		if size > seg.Size && (i == len(l.segs)-1 || rec.continuePastTorn) {
			l.countTruncated(size - seg.Size)
			if err := l.truncateFile(seg, seg.Size); err != nil {
				return err
			}
		}
	}
	if removed {
		return rec.fs.SyncDir(rec.dir.LogPath(l.id))
	}
	return nil
}

func (rec *recovery) logReport() {
	r, event := rec.report, rec.logger.Info()
	if r.JournalDamaged > 0 || r.Damaged > 0 || r.CheckpointsLost {
		event = rec.logger.Error()
	}
	event.Bool("clean", r.Clean).Int("logs", r.Logs).Int("rounds", r.JournalRecords).Int64("bytes", r.JournalBytes).
		Int64("cut", r.TruncatedBytes).Int("damaged", r.Damaged).Bool("notesLost", r.CheckpointsLost).
		Bool("directIO", rec.writes.directJournal()).Dur("took", r.Took).Msg("data directory opened")
}

// maxReported bounds RecoveryReport.Damaged.
const maxReported = 1000

// RecoveryReport describes what Open found.
type RecoveryReport struct {
	Clean           bool // the last run stopped cleanly, or there was none
	CheckpointsLost bool // the checkpoints were lost, so the logs were rebuilt from their files
	Logs            int
	JournalRecords  int   // group commits replayed
	JournalBytes    int64 // bytes of batches replayed
	JournalDamaged  int   // unreadable journal records
	TruncatedBytes  int64 // truncated bytes: unacknowledged or, with FlushInterval, unflushed
	Damaged         int   // damaged ranges that recovery encountered, up to maxReported
	Took            time.Duration
}

// recoverCompaction loads the compaction states and completes swaps, before any log is loaded.
func (rec *recovery) recoverCompaction() error {
	states, err := rec.db.Compactions()
	if err != nil {
		return err
	}
	for id, c := range states {
		if l := rec.logs.lookup(id); l != nil {
			l.compaction.Store(&c)
		}
	}
	swaps, err := rec.db.Swaps()
	for id, intent := range swaps {
		if l := rec.logs.lookup(id); l != nil && err == nil {
			err = rec.recoverSwap(l, intent)
		}
	}
	return err
}

// recoverSwap completes an interrupted swap of a log that is not loaded yet.
func (rec *recovery) recoverSwap(l *log, swap checkpoint.SwapIntent) error {
	if err := rec.dir.RenameToSegment(l.id, rec.dir.TempPath(l.id, compactedName), swap.Base); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := l.removeReplaced(swap.Base+1, swap.Until); err != nil {
		return err
	}
	if l.last.Exists && swap.Base <= l.last.Base && l.last.Base < swap.Until {
		l.last.Base, l.last.Size = swap.Base, swap.Size
	}
	n := l.state()
	n.Truncating = l.truncating
	return rec.db.FinishSwap(l.id, n)
}
