package data

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/journal"
)

// writeState is the state that commitMu guards, together with the writer fields of every log.
// Holding the lock excludes group commits.
type writeState struct {
	*env

	commitMu   wait.Mutex
	journal    *journal.Journal
	dirty      []*log // logs for the next checkpoint
	failing    []*log // logs that reject appends until repaired
	journalErr error  // the journal failure for which all logs reject appends
	closed     bool
	buffered   int64 // bytes added to write buffers since the last checkpoint began

	checkpointing bool // flushMu is held by a checkpoint

	// Metrics read these without commitMu, which is held during disk calls.
	failedLogs atomic.Int64 // len(failing)
	wasDirect  atomic.Bool  // the last result of directJournal
}

// fail makes a log reject appends until it is repaired. The caller holds commitMu.
func (w *writeState) fail(l *log, err error) {
	if l.failed == nil {
		w.failing = append(w.failing, l)
		w.failedLogs.Store(int64(len(w.failing)))
		withLog(w.logger.Error().Err(err), l.id).Msg("log failed; rejecting appends until it is repaired")
	}
	l.failed = err
	w.markDirty(l)
	wait.Signal(w.events.repairDue)
}

func (w *writeState) endCheckpoint() {
	w.commitMu.Lock()
	defer w.commitMu.Unlock()
	w.checkpointing = false
}

// directJournal reports whether the journal bypasses the page cache. During a commit it repeats its
// last result, which changes only when the journal is recreated.
func (w *writeState) directJournal() bool {
	if w.commitMu.TryLock() {
		w.wasDirect.Store(w.cfg.Flush == FlushAlways && w.journal.Direct())
		w.commitMu.Unlock()
	}
	return w.wasDirect.Load()
}

// progress returns the LSN of the last commit, and the number of dirty logs.
func (w *writeState) progress() (lsn uint64, dirty int) {
	w.commitMu.Lock()
	defer w.commitMu.Unlock()
	return w.journal.LSN, len(w.dirty)
}

// capture takes the dirty logs for a checkpoint. A failed log stays dirty and yields an error, because
// its journal records are still needed. The caller holds flushMu and commitMu.
func (w *writeState) capture() (list []*logFlush, err error) {
	var stay []*log
	w.takeMoved()
	w.buffered = 0
	for _, l := range w.dirty {
		switch {
		case l.dropped:
			l.dirty = false
		case l.failed != nil:
			stay = append(stay, l)
			err = fmt.Errorf("%s has failed: %w", l.id, l.failed)
		default:
			l.dirty = false
			list = append(list, l.capture())
		}
	}
	w.dirty = stay
	return list, err
}

// recordFlushed marks the flushed bytes as durable, fails the other logs, and returns the first error.
func (w *writeState) recordFlushed(list []*logFlush) error {
	w.commitMu.Lock()
	defer w.commitMu.Unlock()
	var first error
	for _, f := range list {
		if f.err == nil && f.log.failed != nil { // a direct commit may have received this sync's error
			f.err = f.log.failed
			first = cmp.Or(first, f.err)
			continue
		}
		if f.err != nil {
			w.metrics.failures.Inc()
			w.fail(f.log, f.err)
			first = cmp.Or(first, f.err)
			continue
		}
		f.log.mu.Lock()
		for _, fs := range f.segs {
			fs.seg.Synced = max(fs.seg.Synced, fs.size)
			fs.seg.Fresh = false
		}
		f.log.flushed = f.state.End
		f.log.mu.Unlock()
		if f.newDir {
			f.log.newDir = false
		}
	}
	return first
}

// markDirty schedules a log for the next checkpoint. The caller holds commitMu.
func (w *writeState) markDirty(l *log) {
	if !l.dirty {
		l.dirty = true
		w.dirty = append(w.dirty, l)
	}
}

// editSegments runs edit on a loaded log between two group commits, and schedules the log for the
// next checkpoint. The caller holds flushMu.
func (w *writeState) editSegments(l *log, edit func() error) error {
	w.commitMu.Lock()
	defer w.commitMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dropped {
		return topology.ErrUnknownTopic
	}
	if err := l.load(); err != nil {
		return err
	}
	w.markDirty(l)
	return edit()
}

// takeMoved marks the logs whose high watermark has moved as dirty. The caller holds commitMu.
func (w *writeState) takeMoved() {
	w.events.queueMu.Lock()
	list := w.events.moved
	w.events.moved = nil
	for _, l := range list {
		l.hwMoved = false
	}
	w.events.queueMu.Unlock()
	slices.SortFunc(list, (*log).compare) // for deterministic simulations
	for _, l := range list {
		w.markDirty(l)
	}
}
