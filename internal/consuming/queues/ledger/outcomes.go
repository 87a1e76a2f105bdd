package ledger

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A queue knows how its jobs ended without storing anything for an ack (Q12):
//
//  1. Marks record the exceptions: the jobs that are dead, canceled or lost.
//  2. Any other settled job from outcomes.from on was acknowledged. Below it, the outcome is unknown.
//  3. Whatever settles a job without an ack therefore marks it in the same record, or raises from.
//     Forgetting old marks raises it too.
//
// A job that has no entry yet is canceled or rescheduled by a mark alone. The scan treats it like any
// other, and applies the mark where it would create the entry. Until then, the mark is never forgotten.
//
// Taking a canceled job out of its key's count at once would spare that step. But if the mark were lost
// and the count were not, the key would skip its last job.

const (
	// maxOutcomeMarks is how many marks of finished jobs a queue keeps in a partition.
	maxOutcomeMarks = 1 << 16
	// minOutcomeMarks is how many it keeps when Config.Outcomes is full.
	minOutcomeMarks = 64
)

var errNoMarkMemory = fmt.Errorf("%w: the queue has too many canceled or rescheduled jobs that it has not reached yet (queue-memory)", topology.ErrBusy)

// outcomes is the state that Q12 adds to a queue.
type outcomes struct {
	tracked  bool // from is set; only from Level6 on
	from     topology.Offset
	marks    markSet
	detached markSet // of the kind markDetached
	grew     bool    // since forgetOutcomes

	// Since the last record:
	fromChanged   bool
	changes       []mark
	newlyDetached []mark
}

func (o *outcomes) bytes() int64 { return markBytes * int64(len(o.marks)+len(o.detached)) }

func (o *outcomes) isDirty() bool { return o.fromChanged || len(o.changes)+len(o.newlyDetached) > 0 }

// raise forgets that the unmarked jobs below an offset were acknowledged.
func (o *outcomes) raise(to topology.Offset) {
	if o.tracked && to > o.from {
		o.from = to
		o.fromChanged = true
	}
}

// put applies a mark, and includes it in the next record.
func (o *outcomes) put(m mark) {
	o.marks.put(m)
	o.grew = o.grew || m.kind != unmarked
	if last := len(o.changes) - 1; last >= 0 && m.continues(o.changes[last]) {
		o.changes[last].to = m.to
	} else {
		o.changes = append(o.changes, m)
	}
}

// set gives one job a mark, or removes its mark.
func (o *outcomes) set(offset topology.Offset, kind markKind) {
	if o.tracked && o.marks.at(offset).kind != kind {
		o.put(mark{from: offset, to: offset + 1, kind: kind})
	}
}

// repeat stores any mark of a job again, in the record that settles the job. If an earlier record with the
// mark were lost (P4), the job would otherwise count as acknowledged.
func (o *outcomes) repeat(offset topology.Offset) {
	m := o.marks.at(offset)
	if m.kind == unmarked {
		return
	}
	if last := len(o.changes) - 1; last >= 0 && o.changes[last].from <= offset && offset < o.changes[last].to {
		return
	}
	o.put(mark{from: offset, to: offset + 1, kind: m.kind, due: m.due})
}

func (o *outcomes) isCanceled(offset topology.Offset) bool {
	return o.marks.at(offset).kind == markCanceled
}

// rescheduled returns r with the due time that an operator has given it, if any.
func (o *outcomes) rescheduled(r Seen) Seen {
	if m := o.marks.at(r.Offset); m.kind == markRescheduled {
		r.Since = m.due
	}
	return r
}

// addChanges adds to a change what has changed since the last record.
func (o *outcomes) addChanges(s *State) {
	s.Marks = append(storeMarks(o.changes), storeMarks(o.newlyDetached)...)
	if o.fromChanged {
		s.OutcomesFrom = new(o.from)
	}
}

// addAll adds everything to a whole state.
func (o *outcomes) addAll(s *State) {
	s.Marks = append(storeMarks(o.marks), storeMarks(o.detached)...)
	if o.tracked {
		s.OutcomesFrom = new(o.from)
	}
}

func (o *outcomes) load(s *State) {
	if s.OutcomesFrom != nil {
		o.tracked = true
		o.from = max(o.from, *s.OutcomesFrom)
	}
	for _, stored := range s.Marks {
		if m := stored.mark(); m.kind == markDetached {
			o.detached.put(m)
		} else {
			o.marks.put(m)
		}
	}
}

// trackOutcomes starts to record outcomes, once every broker would keep them.
func (q *Queue) trackOutcomes() {
	if o := &q.outcomes; !o.tracked && q.m.cfg.Level() >= topology.Level6 {
		o.tracked = true
		o.from = q.next
		o.fromChanged = true
	}
}

// hasMarkRoom reports whether the queue may add marks that it cannot forget.
func (q *Queue) hasMarkRoom() bool {
	q.forgetOutcomes()
	q.forgetDetached()
	q.recharge()
	return q.m.cfg.Outcomes.room(q.Definition, q.outcomeShare) > 0
}

// forgetOutcomes drops the older half of the marks of finished jobs, if there are too many. The next
// record stores that.
func (q *Queue) forgetOutcomes() {
	o := &q.outcomes
	o.grew = false
	if len(o.marks) <= minOutcomeMarks {
		return
	}
	limit := maxOutcomeMarks
	if q.m.cfg.Outcomes.room(q.Definition, q.outcomeShare) == 0 {
		limit = minOutcomeMarks
	}
	if len(o.marks) <= limit {
		return
	}

	unreached := q.firstUnreached()
	isPending := func(m mark) bool {
		affectsScan := m.kind == markCanceled || m.kind == markRescheduled
		return affectsScan && m.to > unreached
	}
	finished := 0
	for _, m := range o.marks {
		if !isPending(m) {
			finished++
		}
	}
	if finished <= limit {
		return
	}

	var kept markSet
	excess := finished / 2
	droppedPrevious := false
	for _, m := range o.marks {
		drops := excess > 0 && !isPending(m)
		switch {
		case !drops:
			kept = append(kept, m)
		case droppedPrevious:
			o.changes[len(o.changes)-1].to = m.to
		default:
			o.changes = append(o.changes, mark{from: m.from, to: m.to})
		}
		if drops {
			excess--
			o.raise(m.to)
		}
		droppedPrevious = drops
	}
	o.marks = kept
}

// trimOutcomes drops the marks of deleted records.
func (q *Queue) trimOutcomes(start topology.Offset) {
	q.forgetDetached()
	if o := &q.outcomes; len(o.marks) > 0 && o.marks[0].to <= start {
		o.put(mark{from: o.marks[0].from, to: start})
		o.raise(start)
		q.commit()
	}
}

// firstUnreached returns an offset below which every unsettled job has an entry.
func (q *Queue) firstUnreached() topology.Offset {
	first := q.next
	for _, e := range q.keys {
		if e.Behind > 0 {
			first = min(first, e.offset)
		}
	}
	for _, b := range q.parked.blocks {
		if b.behind > 0 {
			return min(first, b.first)
		}
	}
	return first
}
