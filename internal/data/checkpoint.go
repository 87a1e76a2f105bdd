package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// checkpointer makes logs durable without the journal, so that its files can be reused:
//
//  1. Under commitMu, capture the journal's LSN and the state of each dirty log.
//  2. While commits continue, sync the segments and new directory entries of those logs.
//  3. Under commitMu, record what is durable. Logs whose sync failed go to the repairer. If they
//     would fill the journal, their records are carried over to a separate file.
//  4. Store each log's checkpoint, then the run marker with the LSN, and release the journal.
//
// A stored checkpoint never describes bytes that are not durable, and a journal record is released
// only when stored checkpoints or a carry-over file cover it.
type checkpointer struct {
	*env
	db     checkpoint.DB
	logs   *logTable
	writes *writeState
	boot   string        // boot id of the machine
	due    chan struct{} // asks Run for a checkpoint

	flushMu wait.Mutex
	unsaved map[topology.LogID]checkpoint.Log // durable states that are not stored yet
	savedAt time.Time                         // when states were last stored; FlushInterval only
	purged  []uuid.UUID                       // dropped topics whose files are durably gone
	skip    uint64                            // LSN of a failed journal record, which must not be replayed
}

// Checkpoint syncs all dirty segments and stores their state, so that the journal can be reused.
func (s *Store) Checkpoint() error { return s.checkpoints.run(false) }

// checkpointDelay is the minimum time between periodic checkpoints of so many changed logs. A
// checkpoint costs the same for each log however little it grew. Delaying it loses no records, and
// only leaves more for recovery to read.
func checkpointDelay(logs int) time.Duration {
	return min(time.Duration(logs)*2*time.Millisecond, maxCheckpointDelay)
}

// run takes a checkpoint. If final is set, it stores and syncs the states under any flush policy.
func (c *checkpointer) run(final bool) error {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	return c.runLocked(final)
}

func (c *checkpointer) runLocked(final bool) error {
	began := time.Now()
	c.writes.commitMu.Lock()
	lsn := c.writes.journal.LSN
	list, blocked := c.writes.capture()
	c.writes.checkpointing = true
	c.writes.commitMu.Unlock()
	defer c.writes.endCheckpoint()
	if len(list) > 0 {
		c.flushAll(list)
		defer func() { c.metrics.checkpoints.Observe(time.Since(began).Seconds()) }()
	}
	err := cmp.Or(c.writes.recordFlushed(list), blocked)
	all, carried := err == nil, (*journal.File)(nil)
	if !all && !final {
		carried, all = c.carryOver(lsn)
	}
	return errors.Join(err, c.save(list, lsn, all, carried, final))
}

// save stores the state of the flushed logs. If all were flushed or carried over, it releases the
// journal up to lsn. With FlushInterval, states are stored less often and are not synced.
func (c *checkpointer) save(list []*logFlush, lsn uint64, all bool, carried *journal.File, final bool) error {
	for _, f := range list {
		if f.err == nil {
			c.unsaved[f.log.id] = f.state
		}
	}
	sync := c.cfg.Flush == FlushAlways || final
	now := c.cfg.Now()
	if !sync && now.Sub(c.savedAt) < max(saveInterval, checkpointDelay(len(c.unsaved))) && now.After(c.savedAt) {
		return nil
	}
	if len(c.unsaved) == 0 && (!all || lsn == c.writes.journal.Released.Load() && !c.writes.journal.HasCarried()) {
		return nil
	}
	c.savedAt = now
	for batch := range slices.Chunk(slices.SortedFunc(maps.Keys(c.unsaved), topology.CompareLogs), checkpoint.MaxLogsPerUpdate) {
		if err := c.db.PutLogs(sync, batch, c.unsaved); err != nil {
			return fmt.Errorf("write checkpoints: %w", err)
		}
		for _, id := range batch {
			delete(c.unsaved, id)
		}
	}
	c.unsaved = map[topology.LogID]checkpoint.Log{} // an emptied map keeps its memory
	if !all || !sync {
		return nil
	}
	return c.release(lsn, carried)
}

// release durably records that the journal is not needed up to lsn, and lets it reuse the space.
func (c *checkpointer) release(lsn uint64, carried *journal.File) error {
	var purged []uuid.UUID
	if !c.writes.journal.HasCarried() { // carried records may name the topics, which then keep their markers
		purged = c.purged
	}
	err := c.db.PutRun(c.runMarker(lsn, false), purged...)
	if err == nil {
		c.purged = c.purged[len(purged):]
		c.writes.journal.Released.Store(lsn)
		err = c.writes.journal.DropCarried(carried)
	}
	if err != nil {
		return fmt.Errorf("release the journal: %w", err)
	}
	return nil
}

func (c *checkpointer) runMarker(lsn uint64, clean bool) checkpoint.Run {
	return checkpoint.Run{LSN: lsn, Skip: c.skip, Flush: byte(c.cfg.Flush), Clean: clean, Boot: c.boot}
}

func (c *checkpointer) saveRunMarker(clean bool) error {
	if err := c.db.PutRun(c.runMarker(c.writes.journal.Released.Load(), clean)); err != nil {
		return fmt.Errorf("write run marker: %w", err)
	}
	return nil
}

// carryOver copies the failed logs' records up to lsn out of the journal, if they block its reuse. It
// returns the new file, if any, and whether the journal may be released. The caller holds flushMu.
func (c *checkpointer) carryOver(lsn uint64) (*journal.File, bool) {
	if c.cfg.Flush != FlushAlways {
		return nil, false
	}
	c.writes.commitMu.Lock()
	due := c.writes.journalErr != nil || c.writes.journal.NextInUse()
	failed := make(map[topology.LogID]uint64) // each log's last committed LSN
	for _, l := range c.writes.dirty {
		if l.failed != nil && !l.dropped {
			failed[l.id] = l.lsn
		}
	}
	c.writes.commitMu.Unlock()
	if !due {
		return nil, false
	}
	f, err := c.writes.journal.CarryOver(lsn, c.skip, failed, c.reserve.Ensure)
	if err != nil {
		c.logger.Error().Err(err).Msg("cannot copy the batches of failed logs out of the commit journal; journal remains full")
		return nil, false
	}
	return f, true
}

// loop checkpoints when a journal file is full, and periodically. With FlushAlways the periodic ones
// only shorten recovery, and their syncs delay the journal's. A busy store therefore takes few.
// So does a slow one, on which they would otherwise hold flushMu all the time.
func (c *checkpointer) loop(ctx context.Context) {
	every := idleCheckpoint
	if c.cfg.Flush == FlushInterval {
		every = c.cfg.FlushInterval
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	var took time.Duration // by the last checkpoint
	for last, seen := time.Now(), uint64(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-c.due:
		case <-tick.C:
			lsn, dirty := c.writes.progress()
			delay := max(checkpointDelay(dirty), min(checkpointSpacing*took, maxCheckpointDelay))
			if lsn-seen > busyCommits {
				delay = maxCheckpointDelay
			}
			if seen = lsn; c.cfg.Flush == FlushAlways && time.Since(last) < delay {
				continue
			}
		}
		last = time.Now()
		_ = c.run(false) // maintain repairs the logs that fail
		took = time.Since(last)
	}
}

// logFlush is the state of one log that a checkpoint makes durable.
type logFlush struct {
	log    *log
	state  checkpoint.Log
	segs   []segmentFlush
	newDir bool
	err    error
}

type segmentFlush struct {
	seg       *segment.Segment
	size      int64
	synced    int64
	fresh     bool
	saveIndex bool // its index is due to be saved
}

// capture returns the state of l to flush. Its dirty segments are always its last ones.
func (l *log) capture() *logFlush {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := &logFlush{log: l, state: l.state(), newDir: l.newDir}
	for i := len(l.segs) - 1; i >= 0 && (l.segs[i].Dirty() || l.segs[i].Direct); i-- {
		seg, interval := l.segs[i], int64(l.cfg.IndexInterval)
		// An index gains one entry per interval, so it is saved no more often than that.
		save := seg.Size/interval > seg.Synced/interval || i < len(l.segs)-1 || seg.Direct
		seg.Direct = false
		f.segs = append(f.segs, segmentFlush{seg: seg, size: seg.Size, synced: seg.Synced, fresh: seg.Fresh, saveIndex: save})
	}
	return f
}

const (
	flushWorkers = 4
	fewSegments  = 8   // up to this many are synced sequentially
	manySegments = 256 // above this, one syncfs replaces the fsyncs
)

// flushAll syncs the segments and new directory entries of the logs. Each log has its own outcome.
func (c *checkpointer) flushAll(list []*logFlush) {
	segments := 0
	var unsynced int64
	for _, f := range list {
		segments += len(f.segs)
		for _, fs := range f.segs {
			unsynced += fs.size - fs.synced
		}
	}
	all := segments > manySegments && c.fs.CanSyncAll()
	pool := workerPool{workers: 1}
	if segments > fewSegments && !all {
		pool.workers = c.cfg.workers
	}
	if unsynced <= smallFlushBytes && !all {
		pool.slowWorkers = c.cfg.slowWorkers
	}
	pool.run(len(list), func(i int) { c.flushLog(list[i], !all) })
	if all {
		c.syncFileSystem(list)
		return
	}
	c.syncTopicDirs(list)
}

// flushNow syncs one log, and fails it after an error. The caller holds flushMu and commitMu.
func (c *checkpointer) flushNow(l *log) *logFlush {
	f := l.capture()
	if c.flushAll([]*logFlush{f}); f.err != nil {
		c.writes.fail(l, f.err)
	}
	return f
}

// flushLog saves the indexes of a log and, if flush is set, syncs its segments and directory.
func (c *checkpointer) flushLog(f *logFlush, flush bool) {
	for _, fs := range f.segs {
		if f.err == nil {
			f.err = c.flushSegment(f.log, fs, flush)
		}
	}
	if f.err == nil && flush && slices.ContainsFunc(f.segs, func(fs segmentFlush) bool { return fs.fresh }) {
		f.err = c.fs.SyncDir(c.dir.LogPath(f.log.id))
	}
}

// syncFileSystem syncs all logs at once, which is far cheaper when there are many.
func (c *checkpointer) syncFileSystem(list []*logFlush) {
	err := c.fs.SyncAll(c.cfg.Dir)
	if err == nil {
		return
	}
	for _, f := range list {
		f.log.mu.Lock()
		f.log.markSuspect()
		f.log.mu.Unlock()
		f.err = errors.Join(f.err, err)
	}
}

// syncTopicDirs makes the directory entries of new logs and topics durable.
func (c *checkpointer) syncTopicDirs(list []*logFlush) {
	var topics []uuid.UUID
	index := make(map[uuid.UUID]int) // into topics
	for _, f := range list {
		topic := f.log.id.Topic
		if _, listed := index[topic]; f.newDir && !listed {
			index[topic] = len(topics)
			topics = append(topics, topic)
		}
	}
	if len(topics) == 0 {
		return
	}
	errs := make([]error, len(topics))
	pool := workerPool{workers: 1, slowWorkers: c.cfg.slowWorkers}
	pool.run(len(topics), func(i int) { errs[i] = c.fs.SyncDir(c.dir.TopicPath(topics[i])) })
	root := c.fs.SyncDir(c.dir.LogsPath())
	for _, f := range list {
		if f.newDir && f.err == nil {
			f.err = errors.Join(errs[index[f.log.id.Topic]], root)
		}
	}
}

// keepCached is how many of the newest bytes of all logs stay in the page cache for readers.
const keepCached = 256 << 20

// flushSegment writes a segment's buffer and, if flush is set, syncs the file. When the index is
// due, it saves that and drops all but the segment's tail from the page cache.
func (c *checkpointer) flushSegment(l *log, fs segmentFlush, flush bool) error {
	if !flush && !fs.saveIndex && !fs.seg.Buffered() {
		return nil
	}
	h, err := c.files.Acquire(l.id, fs.seg, segment.MustExist)
	if err != nil {
		return fmt.Errorf("flush segment %d of %s: %w", fs.seg.Base, l.id, err)
	}
	defer c.files.Release(h)
	if err := h.FlushBuffer(); err != nil {
		return fmt.Errorf("write segment %d of %s: %w", fs.seg.Base, l.id, err)
	}
	if flush {
		if err := h.Flush(); err != nil {
			l.mu.Lock()
			l.markSuspect()
			l.mu.Unlock()
			return fmt.Errorf("flush segment %d of %s: %w", fs.seg.Base, l.id, err)
		}
	}
	if !fs.saveIndex {
		return nil
	}
	if err := l.saveIndex(h, fs); err != nil && !vfs.IsNoSpace(err) {
		withLog(c.logger.Warn().Err(err), l.id).Msg("failed to save index")
	}
	keep := max(1<<20, keepCached/int64(max(1, c.logs.count())))
	if cold := min(fs.size-keep, c.files.FirstPinned(fs.seg)); cold > 0 && fs.synced < cold {
		h.DontNeed(0, cold)
	}
	return nil
}

// saveIndex saves the entries of the synced batches. It loads the index first, to extend the file.
func (l *log) saveIndex(h *segment.Handle, fs segmentFlush) error {
	l.mu.Lock()
	v := view{log: l, seg: fs.seg, base: fs.seg.Base, handle: h, size: fs.seg.Size, until: l.segmentEnd(l.segmentFor(fs.seg.Base)), end: l.end, spans: l.spans, rewrites: l.rewrites}
	l.mu.Unlock()
	if _, err := v.indexEntries(); err != nil {
		return err
	}
	return h.Index.Save(l.dir.IndexFile(l.id, fs.seg.Base), fs.size)
}
