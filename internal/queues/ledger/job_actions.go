package ledger

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Reasons why an action leaves a job as it is.
var (
	ErrRunning  = errors.New("the job is running")
	ErrFinished = errors.New("the job has finished")
	// ErrPinned means that force cannot end a lease. A transaction may have committed already, and a
	// session would lose the other acknowledgements of its request too.
	ErrPinned = errors.New("a transaction, a Kafka consumer or a webhook has the job")

	errSettling = fmt.Errorf("%w: the record is still being settled", topology.ErrUnavailable)
)

// Cancel finishes a job without running it (Q12). With force, that includes a leased one, and a
// dead one whose letter cannot be written.
func (q *Queue) Cancel(r Seen, force bool) error {
	defer q.commit()
	q.trackOutcomes()
	q.replaceOutdatedOf(r.Key)
	job := q.Job(r)
	switch {
	case job.State == topology.StateCanceled:
		return nil
	case force && q.hasFailingLetter(r.Offset):
		q.dropLetter(q.entries.active[r.Offset])
		q.letters.removeDropped()
		return nil
	case job.State.IsFinished():
		return ErrFinished
	case job.State.IsRunning():
		if e := q.entries.active[r.Offset]; e.State == held || e.Session != 0 {
			return ErrPinned
		}
		if !force {
			return ErrRunning
		}
	case !job.place.hasEntry():
		if !q.hasMarkRoom() {
			return errNoMarkMemory
		}
		q.survey.remove(q.outcomes.rescheduled(r))
	}
	q.cancel(r)
	return nil
}

// Retry makes a job due after a delay (Q12). A finished one starts again without deliveries, and outside
// key order unless the scan has yet to reach it, or only the latest job of its key may run (Q17). One that
// waits in a lane leaves it.
func (q *Queue) Retry(r Seen, delay time.Duration) error {
	defer q.commit()
	q.trackOutcomes()
	job := q.Job(r)
	switch {
	case job.State.IsRunning():
		return ErrRunning
	case job.State == topology.StateReady && delay <= 0:
		return nil
	case job.State.IsFinished():
		return q.revive(r, job.place, q.dueAfter(delay))
	case job.place.hasEntry():
		q.move(q.find(r.Offset), delay)
		q.replaceOutdated()
		return nil
	}
	return q.reschedule(r, job.place, q.dueAfter(delay))
}

// Redeliver makes a finished job ready again, as Retry does. An unfinished one is left alone.
func (q *Queue) Redeliver(r Seen) error {
	defer q.commit()
	job := q.Job(r)
	if !job.State.IsFinished() {
		return nil
	}
	return q.revive(r, job.place, q.m.now)
}

// RetryDead is Redeliver for jobs that have dead letters, in one step. It returns an error for each, which
// is ErrFinished for a job that is known to have been acknowledged, canceled or replaced since it died.
func (q *Queue) RetryDead(records []Seen) []error {
	errs := make([]error, len(records))
	for i, r := range records {
		job := q.Job(r)
		switch job.State {
		case topology.StateAcked, topology.StateCanceled, topology.StateReplaced:
			errs[i] = ErrFinished
		case topology.StateDead, topology.StateSettled:
			errs[i] = q.revive(r, job.place, q.m.now)
		}
	}
	q.commit()
	return errs
}
