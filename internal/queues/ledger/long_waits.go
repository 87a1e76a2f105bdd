package ledger

import (
	"math"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A long wait is a job that would keep the key floor down for minutes or more, however fast the workers are.
// After a growth, other partitions would wait for it (Q18). A search takes two steps:
//
//  1. FindLongWait looks at the entries.
//  2. FindLongWaitIn looks at the pages of the log that may have jobs without an entry.

// longWait is the shortest delay or backoff that counts. It is also the default of RetryDelayMax, so a job
// that keeps failing reaches it.
const longWait = 5 * time.Minute

// FindLongWait returns a long wait with an entry, at or above the log's start. If there is none, it returns
// nil and the offset at which step 2 must begin.
func (t *jobTable) FindLongWait(start topology.Offset) (_ *topology.QueueEntry, unreached topology.Offset) {
	var first *item
	consider := func(it item) {
		isEarlier := first == nil || it.offset < first.offset
		if isEarlier && it.offset >= start && t.waitsLong(&it.fields) {
			first = new(it)
		}
	}
	for _, e := range t.entries.active {
		consider(item{e.offset, e.fields})
	}
	for _, b := range t.entries.parked.blocks {
		hasKeys := b.firstKeyed != math.MaxInt64
		if hasKeys && first == nil {
			for _, it := range b.items() {
				consider(it)
			}
		}
	}
	if first == nil {
		return nil, t.firstUnreached(start)
	}
	return new(first.shown()), 0
}

// FindLongWaitIn returns the first long wait of a page, or nil.
func (t *jobTable) FindLongWaitIn(p *Page) *topology.QueueEntry {
	parked := parkedReader{set: &t.entries.parked}
	for _, r := range p.Records {
		at, it := t.locate(r, &parked)
		switch {
		case at.hasEntry(): // it may have got that since step 1
			if t.waitsLong(&it.fields) {
				return new(it.shown())
			}
		case r.Key != 0:
			job := t.withoutEntry(r, at)
			if t.isDistant(job.Due.UnixMilli()) {
				return &job
			}
		}
	}
	return nil
}

// waitsLong also counts a job between two long backoffs, which may be due or running for the moment.
func (t *jobTable) waitsLong(f *fields) bool {
	if f.orderKey() == 0 {
		return false
	}
	if f.State == waiting && t.isDistant(f.Due) {
		return true
	}
	isUnfinished := f.isIdle() || f.isRunning()
	hasFailed := f.isRetrying() && f.Deliveries > 0
	retries := t.Retries()
	return isUnfinished && hasFailed && retries.Delay(int(f.Deliveries)) >= longWait
}

// isDistant takes a due time in Unix ms.
func (t *jobTable) isDistant(due int64) bool { return due > *t.now+longWait.Milliseconds() }
