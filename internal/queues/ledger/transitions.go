package ledger

import (
	"cmp"
	"container/heap"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/history"
)

// Every change of a job's state is in this file. Parking changes only where an entry is kept.
//
//	State           Event                               Next state      Function
//	no entry yet    the scan or its key reaches it      ready, waiting  admit
//	no entry yet    an operator retries it              due at a time   reschedule
//	ready           a worker receives it                leased          start
//	ready, waiting  an operator retries it              ready, waiting  move
//	waiting         it falls due                        ready           readySince
//	leased          extension                           leased          extend
//	leased          nack                                ready, waiting  apply
//	leased          the lease ends                      ready           expire, crash, timeOut
//	leased          a new leader starts                 leased, ready   inherit
//	leased          a transaction takes it              held            hold
//	leased, held    release, abort                      ready, waiting  release
//	leased, held    ack, commit                         finished        finish
//	ready, waiting  its record is deleted               finished        finish
//	ready           a later job of its key is due       finished        takeOver
//	ready, waiting  a later job of its key outdates it  finished        replace, giveWay
//	not held        its last delivery fails, retention  dead            kill
//	not held        cancel, purge                       finished        cancel
//	not held        forward seek                        finished        settle
//	dead            its letter is written               finished        settle
//	dead            an operator drops its letter        finished        dropLetter
//	finished        retry, redelivery, seek to a time   ready, waiting  revive
//	finished        the same, if only the latest runs   unchecked       reviveLatest
//	unchecked       its key has no later job            ready, waiting  confirmLatest
//	unchecked       its key has one                     finished        replace
//
// A verdict also applies after its lease has expired, until the next delivery (Q2). A job passes its key
// on when it finishes, but its lane as soon as it starts. In a batch, it passes its key when the next job starts.
// A job that is canceled while it runs passes its key on too, but blocks it for a while (stopping.go).
// A job that lingers is killed when its turn comes, instead of when its last lease ends.

// admit gives a job that has no entry one, without a key.
func (q *Queue) admit(r Seen, k kind) *entry {
	if m := q.outcomes.marks.at(r.Offset); m.kind == markRescheduled {
		r.Since = m.due
		k = returning
	}
	q.outcomes.set(r.Offset, unmarked)
	e := q.newEntry(r.Offset)
	f := fields{Since: r.Since, Tenant: r.Tenant, Nacked: k == returning}
	if r.Since > q.m.now {
		q.waitUntil(e, f, r.Since)
	} else {
		q.readySince(e, f, r.Since)
	}
	return e
}

// start leases a ready job.
func (q *Queue) start(e *entry, holder core.LeaseHolder, lease time.Duration) {
	f := e.fields
	f.State = leased
	f.Due = q.deadline(lease)
	f.Deliveries++
	f.forgetUnreadable()
	f.Lease = holder.ID
	f.Worker = holder.Worker
	f.Started = q.m.now
	f.Lingers = holder.Lingers
	f.TimesOut = holder.TimesOut
	f.Nacked = false
	f.Unstarted = false
	f.Session = 0
	if holder.Session {
		f.Session = q.m.session()
	}
	q.reportStart(e)
	if !e.blocked { // a batch takes one turn
		q.entries.turns.pass(e)
	}
	q.set(e, f)
	q.leaveLane(e)
}

// apply carries out a verdict on a current delivery (Q5).
func (q *Queue) apply(e *entry, s core.Settlement) {
	f := e.fields
	var delay time.Duration
	if s.Delay != nil {
		delay = *s.Delay
	} else if s.Verdict == core.VerdictNack {
		retries := q.Retries()
		delay = retries.Delay(int(f.Deliveries))
	}
	switch v := s.Verdict; {
	case v == core.VerdictAck:
		q.report(e, history.Acked)
		q.noteRun(e)
		q.finish(e, q.ackMark())
	case v == core.VerdictDead:
		q.failForGood(e, s.Reason, s.Failure)
	case f.Nacked: // a repeat
	case extends(v):
		q.extend(e, cmp.Or(delay, time.Duration(q.Definition.Lease)), v == core.VerdictReserve)
	case v == core.VerdictRelease:
		q.release(e, delay, s.Reason)
	case v == core.VerdictExpire:
		e.Lingers = e.Lingers && s.Lingers
		e.TimesOut = true // its worker is alive
		q.expire(e)
	case q.hasLeftAtMost(e, 0):
		q.failForGood(e, s.Reason, s.Failure)
	default:
		f.Nacked = true
		f.forgetCrashes()
		f.Reason = s.Reason
		f.Failure = q.reportFailure(e, s.Reason, s.Failure)
		q.readyAfter(e, f, delay)
	}
}

// extend moves the end of a lease. Unless the job is unstarted, its expiry then counts.
//
// Workers extend every second, to learn of cancels. The log therefore gets a deadline that is rounded up,
// and nothing more until an extension passes that. All leases of one length pass it together, so they share
// their records. A new leader knows only the later deadline, and so ends no lease early (Q2).
func (q *Queue) extend(e *entry, lease time.Duration, unstarted bool) {
	due := q.deadline(lease)
	lengthens := due >= e.Due
	isStored := due <= e.storedDue && unstarted == e.Unstarted
	if lengthens && isStored {
		e.Due = due
		heap.Fix(q.entries.timers, int(e.timer))
		return
	}

	f := e.fields
	isLate := f.State != leased
	if isLate && f.Crashes > 0 { // the worker has not crashed after all
		f.Crashes--
	}
	beginsTurn := f.isSuspect() && f.Unstarted && !unstarted
	if beginsTurn {
		f.Started = q.m.now
	}
	f.State = leased
	f.Due = due
	f.Unstarted = unstarted
	q.set(e, f)
	if lengthens {
		e.storedDue = storedDeadline(due, lease)
	}
}

// expire ends a lease whose worker has reported nothing.
func (q *Queue) expire(e *entry) {
	f := e.fields
	switch {
	case f.Unstarted:
		q.release(e, 0, "")
	case q.countsCrashes(e):
		q.crash(e)
	case q.hasLeftAtMost(e, 0) && !f.Lingers:
		q.failForGood(e, reasonExpired, nil)
	default:
		q.timeOut(e)
	}
}

// crash ends a lease whose worker may have crashed (crashes.go).
func (q *Queue) crash(e *entry) {
	isToBlame := e.isSuspect() && !e.excused
	if !e.excused {
		e.countCrash()
	}
	switch {
	case isToBlame && q.hasCrashedTooOften(e):
		q.failForGood(e, fmt.Sprintf(reasonCrashes, e.Crashes), nil)
	case q.hasLeftAtMost(e, 0):
		q.report(e, history.Failed)
		q.release(e, 0, reasonExpired)
	default:
		q.timeOut(e)
	}
}

// timeOut makes a job whose lease has expired ready at once. The delivery counts.
func (q *Queue) timeOut(e *entry) {
	f := e.fields
	f.Expired = true
	f.Reason = reasonExpired
	f.Failure = q.reportFailure(e, reasonExpired, nil)
	q.readySince(e, f, min(f.Due, q.m.now))
}

// release ends a delivery without counting it. A reason means that it failed.
func (q *Queue) release(e *entry, delay time.Duration, reason string) {
	f := e.fields
	f.Nacked = true
	f.Deliveries--
	f.Hold = ""
	if reason != "" {
		f.Reason = reason
		f.Failure = nil
	}
	if delay > 0 { // its worker has run it, and postpones it
		f.forgetCrashes()
	}
	q.readyAfter(e, f, delay)
}

// inherit takes over a lease from the previous leader (Q2).
func (q *Queue) inherit(e *entry) {
	f := e.fields
	hasMoved := f.Session != 0 && f.Session != q.m.session()
	mayOverlap := !q.KeepsKeyOrder() && f.Tenant == 0
	if hasMoved && mayOverlap {
		q.release(e, 0, "") // a Kafka client drops its acknowledgements when a partition moves
		return
	}
	if f.Session != 0 && q.Push != "" {
		f.Unstarted = true // the previous leader may not have sent it
	}
	f.Due = max(f.Due, q.m.now+failoverGrace.Milliseconds())
	q.set(e, f)
	e.excused = true
}

// hold reserves a delivery for a transaction (Q9).
func (q *Queue) hold(e *entry, id string) {
	f := e.fields
	f.State = held
	f.Hold = id
	f.Due = 0
	q.set(e, f)
}

// move gives a ready or waiting job the delay that an operator has chosen. The new Since tells a
// confirmed purge or cancel that the job was retried after its review.
func (q *Queue) move(e *entry, delay time.Duration) {
	f := e.fields
	f.Since = q.dueAfter(delay)
	if !f.wasDelivered() {
		f.Nacked = true
	}
	q.readyAfter(e, f, delay)
	q.leaveLane(e)
}

// reschedule sets the due time of a job that is yet to get its entry.
func (q *Queue) reschedule(r Seen, at place, due int64) error {
	if !q.hasMarkRoom() {
		return errNoMarkMemory
	}
	isInLane := r.Tenant != 0 && at == placeBehindKey
	if isInLane {
		if err := q.capacity.checkRoom(); err != nil {
			return err
		}
	}
	if at == placeBehindKey {
		q.countCanceled(r, -1)
	}
	q.outcomes.put(mark{from: r.Offset, to: r.Offset + 1, kind: markRescheduled, due: due})
	if r.Offset < q.survey.to {
		q.survey.restart()
	}
	if r.Key != 0 && r.Offset < q.keySearch.to { // a canceled job gets its place back
		q.keySearch = keySearch{}
	}
	if isInLane {
		q.detach(r)
	}
	return nil
}

// revive starts a finished job again, without deliveries.
func (q *Queue) revive(r Seen, at place, due int64) error {
	switch {
	case at == placeBehindKey || at == placeUnscanned: // it was canceled there
		return q.reschedule(r, at, due)
	case q.entries.active[r.Offset] != nil: // dead or seeking
		return errSettling
	case r.Offset < q.m.released:
		return fmt.Errorf("%w: retention is deleting the record", topology.ErrGone)
	}
	if err := q.capacity.checkRoom(); err != nil {
		return err
	}
	q.outcomes.reopen(r.Offset)
	r.Since = due
	if q.RunsLatest() && r.Key != 0 {
		q.reviveLatest(r)
	} else {
		q.admit(r, returning)
	}
	q.storedFloor = min(q.storedFloor, r.Offset)
	return nil
}

// reviveLatest gives a finished job its key back, unless a later job has that (Q17).
func (q *Queue) reviveLatest(r Seen) {
	if q.hasLaterEntry(r) {
		q.replace(q.newEntry(r.Offset))
		return
	}
	q.vacate(q.head(r.Key), q.m.now)
	e := q.admit(r, returning)
	e.Unchecked = true
	e.known = e.offset + 1
	q.giveKey(e, r.Key)
	q.seek(e)
	q.replaceOutdated()
}

// confirmLatest lets a revived job start.
func (q *Queue) confirmLatest(e *entry) {
	delete(q.chains.seeking, e)
	f := e.fields
	f.Unchecked = false
	q.set(e, f)
}

// takeOver replaces a fresh, ready job with the due job r, which keeps its entry and its place in line (Q17).
// It keeps its Since too, unless it arrived during that job's delay.
func (q *Queue) takeOver(e *entry, r Seen, arrived int64) {
	q.countReplaced()
	q.outcomes.endings.report(e.offset)
	if e.Since > arrived {
		e.Since = r.Since
	}
	if e.offset < q.storedNext {
		q.touch(&entry{offset: e.offset}) // its removal
	}
	delete(q.entries.active, e.offset)
	e.offset = r.Offset
	q.entries.active[e.offset] = e
	q.touch(e)
}

// giveWay replaces e with the job that it blocks. If e was never delivered, that takes its place and its Since.
func (q *Queue) giveWay(e, next *entry) {
	if e.kind() == fresh {
		next.rank = e.rank
		next.Since = min(next.Since, e.Since)
		q.touch(next)
	}
	q.replace(e)
}

// replace ends a job that is not running, because its key has a later one.
func (q *Queue) replace(e *entry) {
	q.countReplaced()
	q.outcomes.endings.report(e.offset)
	q.settle(e)
}

func (q *Queue) countReplaced() {
	q.outcomes.totals.Replaced++
	q.newlyReplaced++
}

// readyAfter gives e the fields f, and makes it ready after a delay.
func (q *Queue) readyAfter(e *entry, f fields, delay time.Duration) {
	if delay > 0 {
		q.waitUntil(e, f, q.deadline(delay))
	} else {
		q.readySince(e, f, q.m.now)
	}
}

// waitUntil gives e the fields f, and makes it wait.
func (q *Queue) waitUntil(e *entry, f fields, due int64) {
	f.State = waiting
	f.Lingers = false
	f.Due = due
	f.Unstarted = false
	f.Worker = ""
	f.Started = 0
	q.set(e, f)
}

// readySince gives e the fields f, and makes it ready. due is not in the future.
func (q *Queue) readySince(e *entry, f fields, due int64) {
	f.setReady(due)
	f.Unstarted = false
	if f.Nacked { // after an expiry, the worker can still extend its lease
		f.Worker = ""
		f.Started = 0
	}
	q.set(e, f)
	if e.line == returning {
		q.entries.newlyReturned = append(q.entries.newlyReturned, e)
	}
}

// failForGood ends the last delivery of a job. given is from its worker, or nil.
func (q *Queue) failForGood(e *entry, reason string, given *topology.Failure) {
	failure := q.reportFailure(e, reason, given)
	q.kill(e, reason, failure)
}

// kill gives up on a job (Q5). Its entry stays until its dead letter is written.
func (q *Queue) kill(e *entry, reason string, failure *topology.Failure) {
	q.reportDeath(e, reason, failure)
	if q.DeadLetterTopic == "" {
		q.droppedAt = q.m.now
		q.finish(e, markDead)
		return
	}
	q.outcomes.end(e.offset, markDead, q.m.now)
	f := e.fields
	f.State = dead
	f.Due = q.m.now
	f.Reason = reason
	f.Failure = failure
	q.set(e, f)
}

// dropLetter cancels a dead job whose letter cannot be written. The totals keep its death.
func (q *Queue) dropLetter(e *entry) {
	q.outcomes.set(e.offset, markCanceled)
	q.settle(e)
}

// cancel takes an unfinished job. If that has no entry, the caller removes it from the survey.
func (q *Queue) cancel(r Seen) {
	e := q.find(r.Offset)
	if e == nil {
		q.outcomes.end(r.Offset, markCanceled, q.m.now)
		if r.Offset < q.next {
			q.countCanceled(r, 1)
		}
		return
	}
	if e.isRunning() {
		q.report(e, history.Canceled)
		q.leaveStop(e)
	}
	q.finish(e, markCanceled)
}

// finish ends a job with an outcome.
func (q *Queue) finish(e *entry, outcome markKind) {
	q.outcomes.end(e.offset, outcome, q.m.now)
	q.settle(e)
}

// settle removes the entry of a job that has ended. If the next record of its key is unknown, the entry
// stays until Reexamine has found that (Q6).
func (q *Queue) settle(e *entry) {
	q.outcomes.repeat(e.offset)
	if !e.canPassKey() {
		q.set(e, fields{State: seeking, Since: e.Since, Key: e.Key, Behind: e.Behind})
		return
	}
	q.passKey(e)
	q.set(e, fields{})
}

// leaveLane lets the later jobs of a lane pass a head that has started, or that an operator has moved.
// They may all fail and be parked, so the head stays while there is no memory for that.
func (q *Queue) leaveLane(e *entry) {
	if !e.blocksLane() || q.capacity.parkingRoom() == 0 {
		return
	}
	if !e.canPassKey() {
		q.seek(e)
		return
	}
	q.departures.After++
	q.passKey(e)
}

// stayAhead passes on the key of an unfinished job, which still blocks the later ones (batches.go).
func (q *Queue) stayAhead(e *entry) {
	q.entries.count(e, -1)
	e.Batch = e.Key
	q.entries.count(e, 1)
	q.entries.batches.add(e)
	q.departures.After++
	q.passKey(e)
}

// passKey takes the key from e, and gives it to the next record of that key. It requires e.canPassKey.
func (q *Queue) passKey(e *entry) {
	key, behind, successors := e.Key, e.Behind, e.successors
	if behind == 0 {
		q.chains.setCanceled(e.Key, 0)
		q.departures.After++
	}
	q.chains.remove(e)
	e.Key, e.Behind = 0, 0
	q.touch(e)
	if behind == 0 {
		q.orderBatch(key)
		return
	}

	r := successors[0]
	isPassedOver := q.isPassedOver(r.Offset)
	if isPassedOver {
		q.survey.passOver(r)
		q.countCanceled(r, -1)
	} else {
		q.survey.pop(r, true)
	}
	next := q.find(r.Offset) // it has an entry if an operator has retried it
	switch {
	case next != nil:
	case isPassedOver:
		next = q.newEntry(r.Offset)
	default:
		next = q.admit(r, fresh)
	}
	next.Behind = behind - 1
	next.successors = successors[1:]
	next.known = e.known
	q.giveKey(next, r.Key)
	if next.State == settled {
		q.settle(next)
	}
}

// giveKey makes e the head of a key or lane. The key 0 is none.
func (q *Queue) giveKey(e *entry, key uint64) {
	e.Key = key
	q.chains.add(e)
	q.touch(e)
	q.orderBatch(key)
	q.leaveLane(e)
}

// seek asks the driver to find the next record of a head's key.
func (q *Queue) seek(head *entry) {
	q.chains.seeking[head] = true
	q.woken = true
}

// newEntry returns an entry in the state settled, which the caller must set.
func (q *Queue) newEntry(offset topology.Offset) *entry {
	e := &entry{queue: q, offset: offset, rank: offset}
	q.entries.active[offset] = e
	return e
}

// set changes an entry except for its key, or with the zero fields removes it. Settling never fails for
// lack of memory, so a queue that holds much keeps only the start of each reason, except for a dead letter.
func (q *Queue) set(e *entry, f fields) {
	s := &q.entries
	crowded := s.waiting >= maxUnparked || q.capacity.bytes() > q.m.cfg.Memory.Limit()/16
	if crowded && f.State != dead {
		f.Reason = shorten(f.Reason)
		f.Failure = nil
	}
	freesLease := e.isRunning() && s.running >= q.MaxLeased
	startable := s.turns.startable
	key := e.orderKey()
	if e.Batch != f.Batch {
		s.batches.remove(e)
	}
	s.unlink(e)
	e.fields = f
	e.blocked = false
	e.excused = false
	e.storedDue = 0
	q.link(e)
	q.orderBatch(key)
	q.touch(e)
	if freesLease || s.turns.startable > startable {
		q.woken = true
	}
}

// link hands an entry to the parts of the queue that its state concerns.
func (q *Queue) link(e *entry) {
	switch e.State {
	case ready:
		e.line = q.lineOf(e)
		q.woken = true
	case dead:
		q.letters.queued = append(q.letters.queued, e)
	case seeking:
		q.seek(e)
	}
	q.entries.link(e)
}
