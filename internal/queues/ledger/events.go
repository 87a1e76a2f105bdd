package ledger

import (
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/history"
)

// maxEvents is how many events of one operation wait for a call of Config.OnEvents.
const maxEvents = 32

// events collects the starts and ends of deliveries, so that a batch of jobs locks the history once.
type events struct {
	queue   *Queue
	pending []history.Event
	notify  func(*topology.Queue, []history.Event)
}

func (ev *events) add(q *Queue, event history.Event) {
	if ev.queue != q || len(ev.pending) == maxEvents {
		ev.flush()
	}
	ev.queue = q
	ev.pending = append(ev.pending, event)
}

func (ev *events) flush() {
	if len(ev.pending) > 0 && ev.notify != nil {
		ev.notify(&ev.queue.Queue, ev.pending)
	}
	clear(ev.pending)
	ev.pending = ev.pending[:0]
	ev.queue = nil
}

func (q *Queue) eventOf(e *entry, kind history.Kind) history.Event {
	return history.Event{Kind: kind, Offset: e.offset, At: q.m.now, Since: e.Started, Deliveries: e.Deliveries, Worker: e.Worker}
}

// report reports the end of a delivery. Like the following functions, it precedes the change of e.
func (q *Queue) report(e *entry, kind history.Kind) { q.m.events.add(q, q.eventOf(e, kind)) }

func (q *Queue) reportStart(e *entry) {
	q.m.events.add(q, history.Event{Kind: history.Started, At: q.m.now, Since: max(e.Since, e.Due)})
}

func (q *Queue) reportDeath(e *entry, reason string, failure *topology.Failure) {
	event := q.eventOf(e, history.Dead)
	event.Reason = reason
	event.Failure = failure
	q.m.events.add(q, event)
}

func (q *Queue) reportReplaced() {
	if q.newlyReplaced > 0 && q.m.cfg.OnReplaced != nil {
		q.m.cfg.OnReplaced(&q.Queue, q.newlyReplaced)
	}
	q.newlyReplaced = 0
}

// reportFailure returns what to store of the failure. given is from the worker, or nil.
func (q *Queue) reportFailure(e *entry, reason string, given *topology.Failure) *topology.Failure {
	failure := given
	if e.Worker != "" {
		failure = new(topology.Failure)
		if given != nil {
			*failure = *given
		}
		failure.Worker = e.Worker
	}
	if !e.isRunning() { // this delivery has failed already
		return failure
	}
	event := q.eventOf(e, history.Failed)
	if q.RunsLatest() { // a successor may replace the job, and with it the entry that holds the error
		event.Reason = reason
		event.Failure = failure
	}
	q.m.events.add(q, event)
	return failure
}
