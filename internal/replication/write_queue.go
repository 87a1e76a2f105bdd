package replication

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// gatherBytes is the size at which a Store takes no further item. The journal holds such a commit.
	gatherBytes = 8 << 20
	// maxGatherBytes replaces it for a commit that bypasses the journal, or half of the window does.
	maxGatherBytes = 32 << 20
)

// writeQueue batches local writes. The next Store fills while one runs, so all logs and leaders share
// a flush (P5). Only one runs at a time, so no batch is written after its predecessor has failed.
type writeQueue struct {
	step    *step
	layouts *layoutCache

	maxDirectBytes int // as gatherBytes, for a direct commit

	waiting    []writeItem
	inflight   []writeItem // the items of effect
	inflightID uint64      // 0 if no Store is running
	began      time.Time
	effect     Store
}

// writeItem is a leader's groupCommit or a follower's frame.
type writeItem interface {
	gather(s *Store) (bytes int)             // adds the writable batches to s
	measure(logs map[*span]bool) (bytes int) // adds the logs that gather may write
	generation() *generation
}

func (q *writeQueue) enqueue(it writeItem) {
	it.generation().storing++
	q.waiting = append(q.waiting, it)
}

func (q *writeQueue) ready() bool { return q.inflightID == 0 && len(q.waiting) > 0 }

// start moves waiting items to inflight and emits their Store, unless they have nothing to write.
func (q *writeQueue) start() (emitted bool) {
	s, taken := &q.effect, 0
	s.Appends, s.Followed = s.Appends[:0], s.Followed[:0]
	for bytes := 0; taken < len(q.waiting) && bytes < gatherBytes; taken++ {
		bytes += q.waiting[taken].gather(s)
	}
	if taken < len(q.waiting) {
		for end := q.longestDirect(); taken < end; taken++ {
			q.waiting[taken].gather(s)
		}
	}
	q.inflight = append(q.inflight, q.waiting[:taken]...)
	q.waiting = slices.Delete(q.waiting, 0, taken)
	if len(s.Appends) == 0 {
		return false
	}
	q.inflightID, q.began = q.step.nextID(), q.step.now
	s.ID, s.Topics = q.inflightID, append(s.Topics[:0], q.layouts.unsaved...)
	q.layouts.unsaved = q.layouts.unsaved[:0]
	q.step.emit(s)
	return true
}

// longestDirect returns the most waiting items that form a direct commit, or 0. The disk idles during
// the two syncs of such a commit, and a larger one also spares more logs the journal.
func (q *writeQueue) longestDirect() (items int) {
	logs := map[*span]bool{}
	for i, bytes := 0, 0; i < len(q.waiting) && bytes < q.maxDirectBytes; i++ {
		bytes += q.waiting[i].measure(logs)
		if bytes >= len(logs)*data.DirectBytesPerLog {
			items = i + 1
		}
	}
	return items
}

func (q *writeQueue) finish() {
	clear(q.inflight)
	q.inflight, q.inflightID = q.inflight[:0], 0
}

// queue reports whether a batch continues the queued ones, and records it if so.
func (l *span) queue(a *data.Append, next topology.Offset, jump bool) bool {
	if a.Base != l.queued && !(jump && a.Base > l.queued) {
		return false
	}
	l.queued = next
	return true
}

// stored records the result of a queued batch.
func (l *span) stored(a *data.Append, next topology.Offset) {
	if a.Err == nil {
		l.durable = max(l.durable, next)
		return
	}
	l.queued, l.pinned = l.durable, true
	if errors.Is(a.Err, topology.ErrUnknownTopic) {
		l.dropped = true
	}
}
