package ledger

import (
	"math"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A lane only saves memory, so it must not keep a job from running when an operator says (Q13). A retry
// therefore detaches a job from its lane:
//
//  1. The job gets an entry without a key, and a mark in outcomes.detached. Its own mark could not say
//     that, because its outcome overwrites it.
//  2. The lane still counts the job, as it does a canceled one. When it reaches the job, it takes over
//     the entry, or passes on if the job has finished.
//  3. The mark is forgotten once all lanes have passed it. Only the next snapshot shows that, because a
//     mark that a replay brings back has no effect.
//
// A job that the scan has not reached is rescheduled by a mark, and detached when the scan reaches it.

func (o *outcomes) isDetached(offset topology.Offset) bool {
	return o.detached.at(offset).kind == markDetached
}

// leavesLane reports whether the scan detaches a record instead of blocking it.
func (q *Queue) leavesLane(r Seen) bool {
	return r.Tenant != 0 && q.outcomes.marks.at(r.Offset).kind == markRescheduled
}

// detach is step 1, for a rescheduled job that its lane counts. The caller removes it from the survey.
func (q *Queue) detach(r Seen) {
	r.Key = 0
	q.add(r)
	m := mark{from: r.Offset, to: r.Offset + 1, kind: markDetached}
	q.outcomes.detached.put(m)
	q.outcomes.newlyDetached = append(q.outcomes.newlyDetached, m)
}

// forgetDetached is step 3.
func (q *Queue) forgetDetached() {
	if detached := &q.outcomes.detached; len(*detached) > 0 {
		detached.put(mark{from: 0, to: q.firstUnreached()})
	}
}

// reattachUnreached drops the marks of jobs that the scan will find again, after lost records (P4). Their
// entries are dropped too.
func (q *Queue) reattachUnreached() {
	q.outcomes.detached.put(mark{from: q.next, to: math.MaxInt64})
}
