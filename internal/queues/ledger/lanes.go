package ledger

import (
	"math"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A lane is a key chain that holds a part of a large tenant's backlog (see package perkey). It promises no
// order, so its head leaves it on starting: a job that runs or waits for a retry holds back no other.

const (
	// minReadyWithoutLanes is how many ready jobs a tenant may have outside its lanes, if its cap is lower.
	minReadyWithoutLanes = 64
	// maxWaitingWithoutLanes leaves most entries to other tenants, even if all of these fall due together.
	maxWaitingWithoutLanes = topology.MaxQueueEntries / 5
)

// UsesLanes reports whether the driver must give each Seen its tenant and lane. That outlasts MaxPerKey
// in a Definition that comes from a Queue, because a lane finds its jobs by reading the log.
func (d *Definition) UsesLanes() bool { return d.MaxPerKey > 0 || d.drainsLanes }

func (t *jobTable) hasLanes() bool {
	return !t.KeepsKeyOrder() && len(t.chains.heads)+len(t.entries.parked.keys) > 0
}

// needsNoLane reports whether a tenant's record, whose lane is empty, can have an entry of its own without
// hiding other tenants. parked counts the parked entries.
func (t *jobTable) needsNoLane(r Seen, parked int) bool {
	switch {
	case r.Tenant == 0:
		return false
	case t.MaxPerKey == 0:
		return true
	case r.Since > *t.now:
		return t.entries.waiting+parked < maxWaitingWithoutLanes
	}
	return t.entries.turns.readyOf(r.Tenant) < max(t.MaxPerKey, minReadyWithoutLanes)
}

// blocksLane reports whether an entry is the head of a lane that it should leave.
func (f *fields) blocksLane() bool { return f.Tenant != 0 && f.Key != 0 && f.kind() == returning }

// unblockLanes finds the loaded heads that the previous leader has not taken out of their lanes.
func (q *Queue) unblockLanes() {
	if !q.hasLanes() {
		return
	}
	var parked []topology.Offset
	for _, b := range q.entries.parked.blocks {
		if b.due[returning] == never {
			continue
		}
		for _, it := range b.items() {
			if it.blocksLane() {
				parked = append(parked, it.offset)
			}
		}
	}
	for _, it := range q.entries.parked.take(parked...) {
		q.unpark(it)
	}
	for _, e := range q.entries.sorted() {
		q.leaveLane(e)
	}
}

// departures counts the unfinished jobs that have left their lanes, and the key chains that have ended,
// before and after a record.
//
// A replay takes the jobs below a lane's head to be finished unless they have entries. If the record of
// a departure were lost (P4), that would skip jobs. So would the head of an ended chain, which has not
// counted the later records of its key. A gap in this count reveals the loss, and the queue then scans
// again from its first head.
type departures struct {
	Before int64 `json:"before"`
	After  int64 `json:"after"`
}

// A lane only saves memory, so it must not keep a job from running when an operator says (Q13). A retry
// therefore detaches a job from its lane:
//
//  1. The job gets an entry without a key, and a mark in outcomes.detached. Its own mark could not say
//     that, because its outcome overwrites it.
//  2. The lane still counts the job, as it does a canceled one. When it reaches the job, it passes on.
//  3. The mark is forgotten once all lanes have passed it. Only the next snapshot shows that, because a
//     mark that a replay brings back has no effect.
//
// A job that the scan has not reached is rescheduled by a mark, and detached when the scan reaches it.

func (o *outcomes) isDetached(offset topology.Offset) bool {
	return o.detached.at(offset).kind == markDetached
}

// leavesLane reports whether the scan detaches a record instead of blocking it.
func (t *jobTable) leavesLane(r Seen) bool {
	return r.Tenant != 0 && t.outcomes.marks.at(r.Offset).kind == markRescheduled
}

// detach is step 1, for a rescheduled job that its lane counts. The caller removes it from the survey.
func (q *Queue) detach(r Seen) {
	q.admit(r, returning)
	m := mark{from: r.Offset, to: r.Offset + 1, kind: markDetached}
	q.outcomes.detached.put(m)
	q.outcomes.newlyDetached = append(q.outcomes.newlyDetached, m)
}

// forgetDetached is step 3.
func (q *Queue) forgetDetached() {
	if detached := &q.outcomes.detached; len(*detached) > 0 {
		detached.put(mark{from: 0, to: q.firstUnreached(0)})
	}
}

// reattachUnreached drops the marks of jobs that the scan will find again, after lost records (P4). Their
// entries are dropped too.
func (o *outcomes) reattachUnreached(next topology.Offset) {
	o.detached.put(mark{from: next, to: math.MaxInt64})
}
