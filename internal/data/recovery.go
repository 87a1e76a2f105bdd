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
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/topology"
)

// recovery holds the state that only Open needs.
type recovery struct {
	*env
	db          checkpoint.DB
	events      *logEvents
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

// run brings the logs to the state that was acknowledged. Steps, each of which may be repeated after a crash:
//
//  1. read the notes: each log's durable state as of some journal record;
//  2. make durable what can be seen, so that a cut or a removal of the last run cannot be undone by a power cut in this one;
//     finish what was under way: dropped topics, cut logs;
//  3. replay the journal records behind the notes;
//  4. after an unclean stop, hold each log's files against its state: with a journal what lies beyond it was never
//     acknowledged and is cut, without one whole chunks are kept;
//  5. flush all of that, note it, and let go of the journal.
func (rec *recovery) run() error {
	began := time.Now()
	var err error
	if rec.checkpoints.boot, err = rec.fs.BootID(); err != nil {
		return err
	}
	mark, found, err := rec.db.Run()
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
	rec.report.NotesLost = rec.salvage
	rec.continuePastTorn = found && (mark.Boot == rec.checkpoints.boot || rec.cfg.Replicated && FlushPolicy(mark.Flush) == FlushInterval)
	rec.report.Clean = !found && !rec.salvage || mark.Clean
	if err := rec.recordReboot(found && !mark.Clean && FlushPolicy(mark.Flush) == FlushInterval && mark.Boot != rec.checkpoints.boot); err != nil {
		return err
	}
	// FlushInterval needs no journal, but must replay one that an earlier run left.
	if rec.writes.journal, err = journal.Open(rec.fs, journal.Dir(rec.cfg.Dir), rec.cfg.JournalBytes, rec.cfg.Flush != FlushInterval); err != nil {
		return err
	}
	rec.writes.journal.LSN = mark.LSN
	if !rec.report.Clean {
		if err := rec.fs.SyncAll(rec.cfg.Dir); err != nil {
			return err
		}
	}
	if found && !mark.Clean { // the same for the database: a synchronous update makes those before it durable
		if err := rec.db.PutRun(mark); err != nil {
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
		if err := rec.recoverLogs(mark); err != nil {
			return err
		}
	}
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
	rec.report.Logs = rec.logs.count()
	rec.report.Took = time.Since(began)
	rec.events.recovering = nil
	rec.logReport()
	return nil
}

// recordReboot remembers an unclean restart until ForgetReboot: should this run end before its caller has given the disk a new
// id, the next one must hear of it too.
func (rec *recovery) recordReboot(now bool) error {
	marked, err := rec.db.Rebooted()
	if rec.unclean = now || marked; err != nil || !now {
		return err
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

// finishDrops removes what is left of dropped topics.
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

// recoverySpace is what recovery may need besides the chunks it replays.
const recoverySpace = 1 << 20

// recoverLogs is what an unclean stop asks for.
func (rec *recovery) recoverLogs(mark checkpoint.Run) error {
	list, highest, err := rec.writes.journal.Scan(mark.LSN)
	if err != nil {
		return err
	}
	if rec.writes.journal.Unreadable() {
		rec.report.JournalDamaged++
		rec.logger.Error().Msg("commit journal header is unreadable; recovering from segments")
	}
	// Without a journal, or where it is damaged or the notes are lost, whole chunks beyond the noted ends are kept.
	keep := rec.salvage || FlushPolicy(mark.Flush) == FlushInterval || rec.writes.journal.Unreadable() || journal.HasHoles(list, mark.LSN)
	// All that is written from here on must fit, though somebody else may have filled the disk: the reserve is there for
	// that. Where even that is too little the write that fails tells.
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
	if err := rec.replay(list, mark.LSN, mark.Skip); err != nil {
		return err
	}
	if err := rec.visitLogs(keep, false); err != nil {
		return err
	}
	for _, id := range slices.SortedFunc(maps.Keys(rec.starts), compareLogs) {
		rec.logAtStart(id) // it may hold nothing that was flushed, yet it starts there (P9)
	}
	rec.writes.journal.LSN = max(mark.LSN, mark.Skip, highest)
	for _, l := range rec.logs.all() {
		rec.writes.journal.LSN = max(rec.writes.journal.LSN, l.lsn) // a number is never used again
	}
	for _, l := range rec.logs.all() {
		if l.end < l.start { // what lay below the start was never flushed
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

// visitLogs goes through the folders of all logs. Before the replay (first) it loads those that are noted; after it, it
// removes what belongs to no log.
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
	case first && keep:
		return rec.scanPastCheckpoint(rec.logAtStart(id), l != nil)
	case first:
		return nil
	case l == nil:
		return rec.removeLog(id)
	default:
		return rec.trimFiles(l)
	}
}

// removeLog removes the folder of a log of which nothing was ever acknowledged.
func (rec *recovery) removeLog(id topology.LogID) error {
	if err := rec.fs.RemoveAll(rec.dir.LogPath(id)); err != nil {
		return err
	}
	return rec.fs.SyncDir(rec.dir.TopicPath(id.Topic))
}

// trimFiles removes segments that are not part of a log, and cuts what the replay found behind its end.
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
	for _, base := range slices.Backward(bases) { // the last first: a crash in between must not leave one that seems to follow
		i := l.segmentFor(base)
		if i < 0 || l.segs[i].Base != base {
			if err := l.discardSegment(base, "not part of the log"); err != nil {
				return err
			}
			removed = true
			continue
		}
		seg := l.segs[i]
		size, err := rec.fs.Stat(rec.dir.SegmentPath(l.id, base))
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
	r := rec.report
	event := rec.logger.Info()
	if r.JournalDamaged > 0 || len(r.Damaged) > 0 || r.NotesLost {
		event = rec.logger.Error()
	}
	event.Bool("clean", r.Clean).Int("logs", r.Logs).Int("rounds", r.JournalRecords).Int64("bytes", r.JournalBytes).
		Int64("cut", r.CutBytes).Int("damaged", len(r.Damaged)).Bool("notesLost", r.NotesLost).Dur("took", r.Took).Msg("data directory opened")
}

// maxReported bounds the lists of a RecoveryReport; the counts go on.
const maxReported = 1000

// RecoveryReport tells what Open found.
type RecoveryReport struct {
	Clean          bool          // the last run stopped cleanly, or there was none
	NotesLost      bool          // the database knew nothing of the logs: all was read again from the files
	Logs           int           // logs there are
	JournalRecords int           // rounds replayed
	JournalBytes   int64         // bytes of chunks replayed
	JournalDamaged int           // rounds of the journal that could not be read
	CutBytes       int64         // bytes that were cut from tails: never acknowledged, or (FlushInterval) not flushed
	Cut            []CutTail     // where, the first 1000
	Damaged        []LogDamage   // what is damaged, as far as the start came across it; the first 1000
	Took           time.Duration //
}

// CutTail is a tail that was cut.
type CutTail struct {
	Log   topology.LogID
	End   topology.Offset // of the log now
	Bytes int64           // cut
}

// LogDamage is a range of offsets that cannot be served.
type LogDamage struct {
	Log topology.LogID
	OffsetRange
}

// recoverCompaction loads the compaction states and completes interrupted swaps. It runs before any
// log is loaded.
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
