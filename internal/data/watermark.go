package data

import (
	"errors"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/topology"
)

// ErrBelowHighWatermark means that a cut would take records that are on a majority (P4, P7): an invariant of the caller is
// broken. Nothing was cut.
var ErrBelowHighWatermark = errors.New("below the high watermark")

// watermark only grows. It has no lock: that of a log may be held while its files are opened or listed, and replication, which
// moves high watermarks, must not wait for a disk.
type watermark struct{ at atomic.Int64 }

func (w *watermark) get() topology.Offset { return topology.Offset(w.at.Load()) }

// raise moves it up to hw, and returns where it was.
func (w *watermark) raise(hw topology.Offset) (was topology.Offset) {
	for {
		at := w.at.Load()
		if int64(hw) <= at || w.at.CompareAndSwap(at, int64(hw)) {
			return topology.Offset(at)
		}
	}
}

// readLimit is where readers stop: the end of the log, in a replicated store not above what is known to be on a majority.
// The caller holds l.mu.
func (l *log) readLimit() topology.Offset {
	if !l.cfg.Replicated {
		return l.end
	}
	return l.clamp(l.hw.get())
}

// clamp is what readers see while the high watermark is hw. The caller holds mu.
func (l *log) clamp(hw topology.Offset) topology.Offset { return max(l.start, min(hw, l.end)) }

// SetHighWatermark says that the records of a log below hw are on a majority. It only grows, and is remembered where it is
// above the end of the log, also of a log that holds nothing yet; readers see what lies below both. It is written down with
// the next notes, so a crash may take it back a few seconds. Quick: it waits for no disk. Without Config.Replicated it
// changes nothing.
func (s *Store) SetHighWatermark(id topology.LogID, hw topology.Offset) {
	if !s.cfg.Replicated || hw <= 0 {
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
	if l.mu.TryLock() { // else listeners are told in any case: who holds it may be long, and they look for themselves
		before, after := l.clamp(was), l.clamp(hw)
		l.mu.Unlock()
		if after <= before {
			return
		}
		hw = after
	}
	s.events.notify(id, hw)
}

// HighWatermark is the highest high watermark known of a log. It may be above its end.
func (s *Store) HighWatermark(id topology.LogID) topology.Offset {
	if l := s.logs.lookup(id); l != nil {
		return l.highWatermark()
	}
	return 0
}

func (l *log) highWatermark() topology.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.cfg.Replicated {
		return l.end
	}
	return max(l.start, l.hw.get())
}
