package data

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/topology"
)

// logEvents receives what logs report to the store without commitMu.
type logEvents struct {
	totalBytes atomic.Int64                            // bytes of all segments
	listeners  []func(topology.LogID, topology.Offset) // set before the first commit
	recovering *RecoveryReport                         // nil once Open has returned
	repairDue  chan struct{}                           // asks Run for a repair

	queueMu  sync.Mutex
	suspects []*log // logs whose unflushed bytes a read or a sync found bad
	moved    []*log // logs whose high watermark is not checkpointed yet
}

func (e *logEvents) notify(id topology.LogID, hw topology.Offset) {
	for _, fn := range e.listeners {
		fn(id, hw)
	}
}

// watermarkMoved sees to it that the high watermark of l is written down.
func (e *logEvents) watermarkMoved(l *log) {
	e.queueMu.Lock()
	defer e.queueMu.Unlock()
	if !l.hwMoved {
		l.hwMoved = true
		e.moved = append(e.moved, l)
	}
}

// markSuspect says that unflushed bytes of a log cannot be trusted until Repair has written them again. The caller holds l.mu.
func (l *log) markSuspect() {
	if l.suspect {
		return
	}
	l.suspect = true
	l.events.queueMu.Lock()
	l.events.suspects = append(l.events.suspects, l)
	l.events.queueMu.Unlock()
	signal(l.events.repairDue)
}

var errSuspect = errors.New("checksum mismatch in unflushed data")
