package ledger

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

const (
	// maxRetentionHold is how long an unwritten letter keeps its record from retention.
	maxRetentionHold = 24 * time.Hour

	reasonRetention = "the topic's retention ended before the record was acknowledged"
)

// floor returns the offset below which the queue has settled every record.
func (t *jobTable) floor() topology.Offset {
	floor := min(t.next, t.entries.parked.first())
	for _, e := range t.entries.active {
		floor = min(floor, e.floor())
	}
	return floor
}

// floor returns the lowest offset that the jobs which e stands for can have.
func (e *entry) floor() topology.Offset {
	if e.State == seeking {
		return e.known
	}
	return e.offset
}

// awaited returns the queues for which the retention of a topic waits.
func (m *Machine) awaited(now time.Time, topic topology.TopicConfig) []*Queue {
	return slices.DeleteFunc(m.Queues(now), func(q *Queue) bool { return !topic.WaitsFor(&q.Queue) })
}

// Floor returns the offset below which every queue that retention waits for has settled every record
// (Q10), and the queue that stands there. Without such a queue it returns 0 and "", because jobs can
// precede their first worker.
func (m *Machine) Floor(now time.Time, topic topology.TopicConfig) (floor topology.Offset, queue string) {
	for _, q := range m.awaited(now, topic) {
		own := q.floor()
		if queue == "" || own < floor {
			floor = own
			queue = q.Name
		}
	}
	return floor, queue
}

// Confirm takes the revisions of all queues of the topic, as their coordinators had them after the log
// reached end. It returns the names of those that the ledger lacks or has an older revision of. If there
// are none, Release may pass the records below end.
func (m *Machine) Confirm(revisions map[string]int64, end topology.Offset) (outdated []string) {
	for name, revision := range revisions {
		if q := m.queues[name]; q == nil || q.Revision < revision {
			outdated = append(outdated, name)
		}
	}
	if len(outdated) == 0 {
		m.confirmed = end
	}
	return outdated
}

// Confirmed returns the end of the last Confirm that succeeded.
func (m *Machine) Confirmed() topology.Offset { return m.confirmed }

// FirstDead returns the lowest offset in [from, to) of a dead job whose time of death isRecent, or else to.
func (m *Machine) FirstDead(from, to topology.Offset, isRecent func(died time.Time) bool) topology.Offset {
	for _, q := range m.queues {
		marks := q.outcomes.marks
		for _, mark := range marks[marks.search(from):] {
			if mark.from >= to {
				break
			}
			if mark.kind == markDead && isRecent(time.UnixMilli(mark.due)) {
				to = max(from, mark.from)
				break
			}
		}
	}
	return to
}

// Release returns how far, up to start, retention may go without deleting an unsettled record (Q10). A
// failover could undo a settlement that is not stored yet, so only a later call passes such a record.
func (m *Machine) Release(now time.Time, topic topology.TopicConfig, start topology.Offset) topology.Offset {
	floor, _ := m.Floor(now, topic)
	floor = min(floor, start, m.confirmed)
	m.released = floor
	allowed := floor
	for _, q := range m.awaited(now, topic) {
		q.flush()
		journal.Hold(m.log, func(stored topology.Offset, _ error) { q.storedFloor = stored })(floor, nil)
		allowed = min(allowed, q.storedFloor)
	}
	return allowed
}

// Retain gives up on the entries below start, which retention wants to delete, and returns how far it may
// go now. A job that was delivered or is waiting gets a dead letter, and any other is lost. The driver
// repeats the call, with the pages that PlanRetain asks for, until the result is start.
func (q *Queue) Retain(start topology.Offset) topology.Offset {
	stuck := false
	q.sweep(start, q.retainRoom(), func(e *entry) {
		switch {
		case e.State == dead:
			stuck = stuck || q.m.now-e.Due >= maxRetentionHold.Milliseconds()
		case e.State == held || e.State == seeking:
		case e.State == ready && e.Deliveries == 0:
			q.finish(e, markLost)
		case len(q.letters.queued) < MaxPage:
			if len(e.successors) > 0 { // they need not wait for this letter
				q.passKey(e)
			}
			q.kill(e, reasonRetention, nil)
		}
	})
	q.commit()
	if stuck {
		return start
	}
	return min(start, q.floor())
}

// retainRoom returns how many more records Retain can take before some letters are written.
func (q *Queue) retainRoom() int {
	room, _ := q.capacity.entryRoom()
	return max(room, minEntries) - len(q.letters.queued)
}

// RetainPlan is what Retain needs in order to get further.
type RetainPlan struct {
	Examine, Reexamine Stretch
	Again              bool // it can do so without a page
	Writing            bool // it will once the letters in progress are written
}

// PlanRetain follows a call of Retain.
func (q *Queue) PlanRetain(start topology.Offset) RetainPlan {
	room := q.retainRoom()
	p := RetainPlan{
		Examine: Stretch{Definition: q.Definition, From: q.next, To: start, Room: room},
		Again:   room > 0 && q.entries.parked.first() < start,
		Writing: q.letters.writing > 0 && !q.letters.blocked,
	}
	from := start
	for e := range q.chains.seeking {
		from = min(from, e.known)
	}
	if from < start {
		p.Reexamine = Stretch{Definition: q.Definition, From: from, To: q.next, Room: MaxPage}
	}
	return p
}

// Log describes what has been removed from a partition.
type Log struct {
	Start   topology.Offset
	Cleaned topology.Offset // changes with every pass of compaction
	Margins topology.Margins
}

// Trim counts the jobs as lost whose records were deleted without Retain. It leaves the leased ones,
// which can still be acknowledged. It reports false if it must be called again.
func (q *Queue) Trim(log Log) (done bool) {
	if log.Cleaned != q.cleaned {
		q.cleaned = log.Cleaned
		q.survey.restart()
	}
	unscanned := q.outcomes.lostIn(&Page{From: q.next, To: log.Start, Lost: log.Margins.Count(q.next, log.Start)})
	q.trimOutcomes(log.Start)
	if q.floor() >= log.Start {
		return true
	}
	before := q.outcomes.totals.Lost
	q.sweep(log.Start, MaxPage, func(e *entry) {
		if e.State == ready || e.State == waiting {
			q.finish(e, markLost)
		}
	})
	q.outcomes.countLost(unscanned, q.m.now)
	q.next = max(q.next, log.Start)
	q.outcomes.raise(log.Start)
	if log.Start != q.trimmed || q.outcomes.totals.Lost != before {
		q.trimmed = log.Start
		q.survey.restart()
	}
	q.commit()
	return q.entries.parked.first() >= log.Start
}

// sweep visits the entries below end, of which it unparks up to room. If a visit passes a key to a record
// below end, that is visited next.
func (q *Queue) sweep(end topology.Offset, room int, visit func(*entry)) {
	for _, it := range q.entries.parked.takeBelow(end, room) {
		q.unpark(it)
	}
	var below []*entry
	for _, e := range q.entries.active {
		if e.offset < end {
			below = append(below, e)
		}
	}
	slices.SortFunc(below, byOffset)
	for _, e := range below {
		for e != nil && e.offset < end && e.State != settled {
			key := e.Key
			visit(e)
			if q.chains.heads[key] == e {
				break
			}
			e = q.chains.heads[key]
		}
	}
}
