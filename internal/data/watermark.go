package data

import (
	"errors"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ErrBelowHighWatermark means that a truncation would remove committed records (P4, P7). It indicates
// a bug in the caller. Nothing was truncated.
var ErrBelowHighWatermark = errors.New("below the high watermark")

// watermark only grows. It needs no lock, because log.mu may be held during I/O, and replication must
// not wait for the disk.
type watermark struct{ at atomic.Int64 }

func (w *watermark) get() topology.Offset { return topology.Offset(w.at.Load()) }

// raise raises the watermark to hw, and returns its previous value.
func (w *watermark) raise(hw topology.Offset) (was topology.Offset) {
	for {
		at := w.at.Load()
		if int64(hw) <= at || w.at.CompareAndSwap(at, int64(hw)) {
			return topology.Offset(at)
		}
	}
}

// readLimit returns the offset at which readers stop. The caller holds mu.
func (l *log) readLimit() topology.Offset {
	return l.clamp(l.hw.get())
}

// clamp limits hw to the stored offsets. The caller holds mu.
func (l *log) clamp(hw topology.Offset) topology.Offset { return max(l.start, min(hw, l.end)) }

// SetHighWatermark raises the high watermark of a log, even beyond its end. It does no I/O: the next
// checkpoint stores the value, so a crash may lose 30 seconds of it.
func (s *Store) SetHighWatermark(id topology.LogID, hw topology.Offset) {
	if hw <= 0 {
		return
	}
	l := s.logs.getOrCreate(id)
	if l == nil {
		return
	}
	was := l.hw.raise(hw)
	if was >= hw {
		return
	}
	s.events.watermarkMoved(l)
	if l.mu.TryLock() { // if the log is busy, notify anyway: listeners check for themselves
		before, after := l.clamp(was), l.clamp(hw)
		l.mu.Unlock()
		if after <= before {
			return
		}
		hw = after
	}
	s.events.notify(id, hw)
}

// HighWatermark returns the highest known high watermark of a log. It may be above the log's end.
func (s *Store) HighWatermark(id topology.LogID) topology.Offset {
	if l := s.logs.lookup(id); l != nil {
		return l.highWatermark()
	}
	return 0
}

func (l *log) highWatermark() topology.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.start, l.hw.get())
}
