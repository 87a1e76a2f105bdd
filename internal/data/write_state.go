package data

import (
	"fmt"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/topology"
)

// writeState is the state that commitMu guards, together with the writer fields of every log.
// Holding the lock excludes group commits.
type writeState struct {
	*env
	events *logEvents

	commitMu   sync.Mutex
	journal    *journal.Journal
	dirty      []*log // logs for the next checkpoint
	failing    []*log // logs that reject appends until repaired
	journalErr error  // the journal failure for which all logs reject appends
	closed     bool
	buffered   int64 // bytes added to write buffers since the last checkpoint began
}

// fail makes a log refuse appends until Repair has written it again and checked it.
func (w *writeState) fail(l *log, err error) {
	if l.failed == nil {
		w.failing = append(w.failing, l)
		withLog(w.logger.Error().Err(err), l.id).Msg("log failed; rejecting appends until it is repaired")
	}
	l.failed = err
	w.markDirty(l)
	signal(w.events.repairDue)
}

func (w *writeState) dirtyLogs() int {
	w.commitMu.Lock()
	defer w.commitMu.Unlock()
	return len(w.dirty)
}

// capture takes the dirty logs and what is to be flushed of them. A log that has failed stays dirty, and the error says
// so: the journal cannot let go of its chunks. The caller holds flushMu and commitMu.
func (w *writeState) capture() ([]*logFlush, error) {
	var list []*logFlush
	var stay []*log
	var err error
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

// recordFlushed notes in memory what is durable now. Logs whose flush failed are handed to Repair; the first error is returned.
func (w *writeState) recordFlushed(list []*logFlush) error {
	w.commitMu.Lock()
	defer w.commitMu.Unlock()
	var first error
	for _, f := range list {
		if f.err != nil {
			w.metrics.failures.Inc()
			w.fail(f.log, f.err)
			if first == nil {
				first = f.err
			}
			continue
		}
		f.log.mu.Lock()
		for _, fs := range f.segs {
			fs.seg.Synced = max(fs.seg.Synced, fs.size)
			fs.seg.Fresh = false
		}
		f.log.mu.Unlock()
		if f.newDir {
			f.log.newDir = false
		}
	}
	return first
}

// markDirty puts a log on the list of the next checkpoint.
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

// failedLogs is the number of logs that refuse appends.
func (w *writeState) failedLogs() int {
	w.commitMu.Lock()
	defer w.commitMu.Unlock()
	return len(w.failing)
}

// takeMoved puts the logs whose high watermark has moved on the list of the checkpoint that begins. The caller holds
// commitMu.
func (w *writeState) takeMoved() {
	w.events.queueMu.Lock()
	list := w.events.moved
	w.events.moved = nil
	for _, l := range list {
		l.hwMoved = false
	}
	w.events.queueMu.Unlock()
	slices.SortFunc(list, func(a, b *log) int { return compareLogs(a.id, b.id) }) // a test replays from its seed
	for _, l := range list {
		w.markDirty(l)
	}
}
