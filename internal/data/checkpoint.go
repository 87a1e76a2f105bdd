package data

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/topology"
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

	flushMu sync.Mutex
	unsaved map[topology.LogID]checkpoint.Log // durable states that are not stored yet
	savedAt time.Time                         // when states were last stored; FlushInterval only
	purged  []uuid.UUID                       // dropped topics whose files are durably gone
	skip    uint64                            // LSN of a failed journal record, which must not be replayed
}

// Checkpoint flushes all segments that have unflushed bytes and notes what is durable now, so that the journal can be
// used again. Rounds go on meanwhile: they are held up only while the list of dirty logs is taken.
func (s *Store) Checkpoint() error { return s.checkpoints.run(false) }

// checkpointDelay is the minimum time between periodic checkpoints of so many changed logs. A
// checkpoint costs the same for each log however little it grew. Delaying it loses no records, and
// only leaves more for recovery to read.
func checkpointDelay(logs int) time.Duration {
	return min(time.Duration(logs)*2*time.Millisecond, 30*time.Second)
}

// run does that. final says that it is the last one: notes are written and flushed whatever the policy.
func (c *checkpointer) run(final bool) error {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	return c.runLocked(final)
}

// runLocked is checkpoint for a caller that holds flushMu.
func (c *checkpointer) runLocked(final bool) error {
	began := time.Now()
	c.writes.commitMu.Lock()
	lsn := c.writes.journal.LSN
	list, blocked := c.writes.capture()
	c.writes.commitMu.Unlock()
	if len(list) > 0 {
		c.flushAll(list)
		defer func() { c.metrics.checkpoints.Observe(time.Since(began).Seconds()) }()
	}
	err := c.writes.recordFlushed(list)
	if err == nil {
		err = blocked
	}
	all, carried := err == nil, (*journal.File)(nil)
	if !all && !final {
		carried, all = c.carryOver(lsn)
	}
	return errors.Join(err, c.save(list, lsn, all, carried, final))
}

// save stores the state of the flushed logs. If all were flushed or carried over, it releases
// the journal up to lsn. With FlushInterval, notes are written less often and are not synced.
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
	for batch := range slices.Chunk(slices.SortedFunc(maps.Keys(c.unsaved), compareLogs), checkpoint.MaxLogsPerUpdate) {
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

// release writes down that journal records up to lsn are in flushed segments, or carried over, and lets the journal reuse
// their room.
func (c *checkpointer) release(lsn uint64, carried *journal.File) error {
	var purged []uuid.UUID
	if !c.writes.journal.HasCarried() { // carried records may name the topics, which then keep their markers
		purged = c.purged
	}
	if err := c.db.PutRun(c.runMarker(lsn, false), purged...); err != nil {
		return fmt.Errorf("release the journal: %w", err)
	}
	if purged != nil {
		c.purged = nil
	}
	c.writes.journal.Released.Store(lsn)
	if err := c.writes.journal.DropCarried(carried); err != nil {
		return fmt.Errorf("release the journal: %w", err)
	}
	return nil
}

// runMarker is the mark of this run.
func (c *checkpointer) runMarker(lsn uint64, clean bool) checkpoint.Run {
	return checkpoint.Run{LSN: lsn, Skip: c.skip, Flush: byte(c.cfg.Flush), Clean: clean, Boot: c.boot}
}

// saveRunMarker writes the mark down.
func (c *checkpointer) saveRunMarker(clean bool) error {
	if err := c.db.PutRun(c.runMarker(c.writes.journal.Released.Load(), clean)); err != nil {
		return fmt.Errorf("write run marker: %w", err)
	}
	return nil
}

// carryOver carries over what failed logs have in records up to lsn, if that is what keeps the journal from being used
// again. It says whether the journal may let go of these records, and which file holds what is still needed, if any. The
// caller holds flushMu.
func (c *checkpointer) carryOver(lsn uint64) (*journal.File, bool) {
	if c.cfg.Flush != FlushAlways {
		return nil, false
	}
	c.writes.commitMu.Lock()
	due := c.writes.journalErr != nil || c.writes.journal.NextInUse()
	failed := make(map[topology.LogID]uint64) // by log the last record that counts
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

// zeroJournalAfter is how many bytes of a new journal file are used before it is worth while to write the other one.
const zeroJournalAfter = 1 << 20

// zeroJournal zero-fills an unused new journal file, once after bytes of the other one are used.
func (c *checkpointer) zeroJournal(after int64) {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	var f *journal.File
	c.writes.commitMu.Lock()
	if c.writes.journalErr == nil && !c.writes.closed {
		f = c.writes.journal.BeginZeroing(after)
	}
	c.writes.commitMu.Unlock()
	if f == nil {
		return
	}
	err := f.Zero()
	c.writes.commitMu.Lock()
	defer c.writes.commitMu.Unlock()
	c.writes.journal.EndZeroing(f, err == nil)
	if err != nil {
		c.logger.Warn().Err(err).Str("file", f.Name).Msg("failed to preallocate journal file")
	}
}

func (c *checkpointer) loop(ctx context.Context) {
	every := idleCheckpoint
	if c.cfg.Flush == FlushInterval {
		every = c.cfg.FlushInterval
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for last := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-c.due:
		case <-tick.C:
			if c.cfg.Flush == FlushAlways && time.Since(last) < checkpointDelay(c.writes.dirtyLogs()) {
				continue
			}
		}
		last = time.Now()
		_ = c.run(false) // what failed is logged there, and repaired by runKeep
		c.zeroJournal(zeroJournalAfter)
	}
}
