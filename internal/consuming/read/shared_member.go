package read

import (
	"sync/atomic"
	"unsafe"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
)

// maxQueued is how many bytes may wait for a member, unless they are a single delivery.
const maxQueued = 4 * StreamBatch

// member is a stream's place in its shared reader.
type member struct {
	shared *sharedReader
	st     *Stream
	filter core.RecordFilter // nil selects all records
	weight int64
	wake   chan struct{} // signaled when the stream should look at its queue, or try to join

	writeOrWake func() // see partitionStream; set before the member subscribes

	since position // the shared reader's position when the member last subscribed; only its stream uses it

	// Under shared.mu.
	audience  *audience   // nil unless the member is subscribed
	queue     []*delivery // each holds a reference
	queued    int64       // the sum of their sizes
	isReady   bool        // it is in shared.ready
	droppedAt position    // the member has been given all its records below this
}

// delivery holds the records of one batch that an audience wants. It is immutable once it is queued.
type delivery struct {
	from         position // of the shared reader, before that batch
	events       []byte
	size         int64 // reserved in Service.queued
	isIncomplete bool  // an event did not fit into that pool
	references   atomic.Int32
}

// tryJoin reports whether a stream at the given position can stop its own reader and continue with
// its queue. It subscribes the member if necessary.
func (m *member) tryJoin(own position) bool {
	sr := m.shared
	sr.mu.Lock()
	defer sr.mu.Unlock()
	if sr.reader == nil || sr.isLagging || !own.hasReached(m.since) {
		return false
	}
	shared := sr.reader.position()
	if m.audience == nil {
		sr.audiences.add(m)
		m.since = shared
	}
	// A stream that is ahead of the shared reader would wait for it, or miss that its offset is outside the log.
	return own.hasReached(m.since) && shared.hasReached(own)
}

// takeQueue empties the member's queue. The caller must release each delivery.
func (m *member) takeQueue() (queue []*delivery, isDropped bool) {
	m.shared.mu.Lock()
	defer m.shared.mu.Unlock()
	queue = m.queue
	m.queue = nil
	m.queued = 0
	return queue, m.audience == nil
}

// resumePosition returns a position below which the stream has taken all its records. It is valid
// only after tryJoin has succeeded.
func (m *member) resumePosition() position {
	m.shared.mu.Lock()
	defer m.shared.mu.Unlock()
	switch {
	case m.audience == nil:
		return m.droppedAt
	case len(m.queue) > 0:
		return m.queue[0].from
	}
	return m.shared.reader.position()
}

// drop unsubscribes m and frees its queue. at is the shared reader's position after the last batch that was
// queued. The caller holds mu.
func (sr *sharedReader) drop(m *member, at position) {
	if m.audience == nil {
		return
	}
	m.droppedAt = at
	if len(m.queue) > 0 {
		m.droppedAt = m.queue[0].from
	}
	for _, d := range m.queue {
		sr.release(d)
	}
	m.queue = nil
	m.queued = 0
	sr.audiences.remove(m)
	wait.Signal(m.wake)
}

// add copies an event to d. The batch itself is not kept, so a slow member holds only its own events.
func (sr *sharedReader) add(d *delivery, event []byte) {
	size := int64(len(event))
	if d.events == nil {
		size += int64(len(d.from)) * int64(unsafe.Sizeof(d.from[0]))
	}
	if d.isIncomplete || sr.s.queued.Reserve(sr.key.name, size) != nil {
		d.isIncomplete = true
		return
	}
	d.size += size
	d.events = append(d.events, event...)
}

// enqueue queues the pending delivery of a for its members. It drops those that cannot take it. The
// caller holds mu.
func (sr *sharedReader) enqueue(a *audience) {
	d := a.pending
	a.pending = nil
	d.references.Store(1)
	defer sr.release(d)
	for m := range a.members {
		isSlow := len(m.queue) > 0 && m.queued+d.size > maxQueued
		if isSlow || d.isIncomplete {
			sr.drop(m, d.from)
			continue
		}
		d.references.Add(1)
		m.queue = append(m.queue, d)
		m.queued += d.size
		sr.excessBytes -= len(d.events)
		sr.markReady(m)
	}
}

// release gives up a reference to d.
func (sr *sharedReader) release(d *delivery) {
	if d.references.Add(-1) == 0 {
		sr.s.queued.Release(sr.key.name, d.size)
	}
}
