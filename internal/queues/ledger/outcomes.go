package ledger

import (
	"fmt"
	"slices"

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
	// maxRecentlyDead is the length of outcomes.recentlyDead.
	maxRecentlyDead = 256
)

var errNoMarkMemory = fmt.Errorf("%w: the queue has too many canceled or rescheduled jobs that it has not reached yet (queue-memory)", topology.ErrBusy)

// outcomes records how jobs ended. Each ending is counted once, and its mark is stored with the removal
// of its entry.
type outcomes struct {
	totals totals
	// ackedAt is when totals.Acked last grew, in Unix ms. It is not stored, so a replay takes the append time
	// of the first record with that total. That is too late if the record is a snapshot.
	ackedAt int64
	// recentlyDead tells a late ack from a repeated one after the entry has gone (Q2). It is not stored.
	recentlyDead []topology.Offset
	endings      endings
	longestRun   longestRun

	tracked  bool // from is set; see trackOutcomes
	from     topology.Offset
	marks    markSet
	detached markSet // of the kind markDetached
	grew     bool    // since forgetOutcomes

	// Since the last record:
	fromChanged   bool
	changes       []mark
	newlyDetached []mark

	longestRunChanged bool // the same record has the ack that changed it
}

func (o *outcomes) bytes() int64 { return markBytes * int64(len(o.marks)+len(o.detached)) }

func (o *outcomes) isDirty() bool { return o.fromChanged || len(o.changes)+len(o.newlyDetached) > 0 }

// end counts and marks the ending of a job. now is in Unix ms.
func (o *outcomes) end(offset topology.Offset, outcome markKind, now int64) {
	o.endings.report(offset)
	switch outcome {
	case acked:
		o.totals.Acked++
		o.ackedAt = now
		return
	case markAcked:
		o.totals.Acked++
		o.ackedAt = now
	case markDead:
		o.totals.Dead++
		excess := max(0, len(o.recentlyDead)+1-maxRecentlyDead)
		o.recentlyDead = append(o.recentlyDead[excess:], offset)
		if o.tracked { // whole seconds let the marks of neighbors merge
			o.put(mark{from: offset, to: offset + 1, kind: markDead, due: now - now%1000})
		}
	case markCanceled:
		o.totals.Canceled++
	case markLost:
		o.countLost(1, now)
	}
	o.set(offset, outcome)
}

// reopen forgets how a job ended. The totals keep that ending.
func (o *outcomes) reopen(offset topology.Offset) {
	o.recentlyDead = slices.DeleteFunc(o.recentlyDead, func(dead topology.Offset) bool { return dead == offset })
	o.set(offset, unmarked)
}

func (o *outcomes) countLost(n, now int64) {
	if n > 0 {
		o.totals.Lost += n
		o.totals.LostAt = now
	}
}

// lostIn returns how many of a page's deleted jobs were unfinished. The canceled ones are counted already.
func (o *outcomes) lostIn(p *Page) int64 {
	if p.Lost == 0 {
		return 0
	}
	var canceled int64
	for _, m := range o.marks[o.marks.search(p.From):] {
		if m.from >= p.To {
			break
		}
		if m.kind == markCanceled {
			canceled += int64(min(m.to, p.To) - max(m.from, p.From))
		}
	}
	for _, r := range p.Records {
		if o.isCanceled(r.Offset) {
			canceled--
		}
	}
	return max(0, p.Lost-canceled)
}

// hasDied reports whether a settled job is known to be dead.
func (o *outcomes) hasDied(offset topology.Offset) bool {
	return o.marks.at(offset).kind == markDead || slices.Contains(o.recentlyDead, offset)
}

// knowsUnmarked reports whether a settled job without a mark is known to have had the usual outcome.
func (o *outcomes) knowsUnmarked(offset topology.Offset) bool { return o.tracked && offset >= o.from }

// ackMark returns the outcome of an acknowledged job.
func (d *Definition) ackMark() markKind {
	if d.RunsLatest() {
		return markAcked
	}
	return acked
}

// raise forgets that the unmarked jobs below an offset were acknowledged.
func (o *outcomes) raise(to topology.Offset) {
	o.endings.reportRange(0, to) // the caller may have dropped some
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
	if o.longestRunChanged {
		s.LongestRun = o.longestRun
	}
}

// addAll adds everything to a whole state.
func (o *outcomes) addAll(s *State) {
	s.Marks = append(storeMarks(o.marks), storeMarks(o.detached)...)
	s.LongestRun = o.longestRun
	if o.tracked {
		s.OutcomesFrom = new(o.from)
	}
}

func (o *outcomes) load(s *State) {
	if s.LongestRun.Seconds > 0 {
		o.longestRun = s.LongestRun
	}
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

// trackOutcomes starts to record outcomes. A stored state without OutcomesFrom has no marks either, so the
// outcomes below its next stay unknown.
func (q *Queue) trackOutcomes() {
	if o := &q.outcomes; !o.tracked {
		o.tracked = true
		o.from = q.next
		o.fromChanged = true
	}
}

// hasMarkRoom reports whether the queue may add marks that it cannot forget.
func (q *Queue) hasMarkRoom() bool {
	q.forgetOutcomes()
	q.forgetDetached()
	q.capacity.recharge()
	return q.capacity.markRoom() > 0
}

// forgetOutcomes drops the older half of the marks of finished jobs, if there are too many. The next
// record stores that. It spares the cancels while they are few, because a seek repeats a job whose outcome is unknown.
func (q *Queue) forgetOutcomes() {
	o := &q.outcomes
	o.grew = false
	if len(o.marks) <= minOutcomeMarks {
		return
	}
	limit := maxOutcomeMarks
	if q.capacity.markRoom() == 0 {
		limit = minOutcomeMarks
	}
	if len(o.marks) <= limit {
		return
	}

	unreached := q.firstUnreached(0)
	isPending := func(m mark) bool {
		affectsScan := m.kind == markCanceled || m.kind == markRescheduled
		return affectsScan && m.to > unreached
	}
	finished := 0
	canceled := 0
	for _, m := range o.marks {
		if isPending(m) {
			continue
		}
		finished++
		if m.kind == markCanceled {
			canceled++
		}
	}
	if finished <= limit {
		return
	}

	var kept markSet
	excess := finished / 2
	droppedPrevious := false
	for _, m := range o.marks {
		isSpared := m.kind == markCanceled && canceled <= limit/2
		drops := excess > 0 && !isPending(m) && !isSpared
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
