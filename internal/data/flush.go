package data

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// With FlushInterval, a power failure loses the unflushed tail of each log. The flushes in this file
// precede the periodic one, so that no durable state depends on such a tail (P5).

// Flush makes the stored offsets of a log below end durable, whatever the flush policy.
func (s *Store) Flush(id topology.LogID, end topology.Offset) error {
	l := s.logs.lookup(id)
	if l == nil || l.isFlushed(end) {
		return nil
	}
	return s.checkpoints.flushLogs([]*log{l})[0]
}

// isFlushed reports whether a power failure would keep the stored offsets below end.
func (l *log) isFlushed(end topology.Offset) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.Flush == FlushAlways || l.flushed >= min(end, l.end)
}

// needsFlush reports whether appends up to next must be flushed before they are acknowledged. The
// first ones are, because a log that left no trace would get no margin, and start at 0 again.
func (l *log) needsFlush(next topology.Offset) bool {
	if l.cfg.Flush == FlushAlways || l.cfg.MaxUnflushed <= 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.flushed == 0 || next-l.flushed >= l.cfg.MaxUnflushed || l.id.AlwaysFlushed()
}

// flushAppends flushes logs, and gives the appends to those that fail an unknown outcome.
func (c *checkpointer) flushAppends(logs []*log, appends []*Append) {
	for i, err := range c.flushLogs(logs) {
		if err == nil {
			continue
		}
		for _, a := range appends {
			if a.Log == logs[i].id && a.Err == nil {
				a.Err = fmt.Errorf("append to %s: %w: %w", a.Log, topology.ErrOutcomeUnknown, err)
			}
		}
	}
}

// flushLogs syncs logs while commits continue, and returns the outcome of each. They stay dirty, so
// the next checkpoint stores their state.
func (c *checkpointer) flushLogs(logs []*log) []error {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	all, due := make([]*logFlush, len(logs)), []*logFlush(nil)
	c.writes.commitMu.Lock()
	for i, l := range logs {
		if all[i] = (&logFlush{err: l.failed}); l.failed == nil && !l.dropped {
			all[i] = l.capture()
			due = append(due, all[i])
		}
	}
	c.writes.commitMu.Unlock()
	c.flushAll(due)
	_ = c.writes.recordFlushed(due) // each log has its own error
	errs := make([]error, len(logs))
	for i, f := range all {
		errs[i] = f.err
	}
	return errs
}
