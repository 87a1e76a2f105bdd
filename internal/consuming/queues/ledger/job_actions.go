package ledger

import (
	"errors"
	"fmt"
	"slices"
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

	errSettling  = fmt.Errorf("%w: the record is still being settled", topology.ErrUnavailable)
	errUntracked = fmt.Errorf("%w: the partition's leader has not reached feature level 6 yet", topology.ErrUnavailable)
)

// Cancel finishes a job without running it (Q12). With force, that includes a leased one.
func (q *Queue) Cancel(r Seen, force bool) error {
	defer q.commit()
	q.trackOutcomes()
	job := q.Job(r)
	switch {
	case !q.outcomes.tracked:
		return errUntracked
	case job.State == topology.StateCanceled:
		return nil
	case job.State.IsFinished():
		return ErrFinished
	case job.State.IsRunning():
		if e := q.entries[r.Offset]; e.State == held || e.Session != 0 {
			return ErrPinned
		}
		if !force {
			return ErrRunning
		}
	case !job.hasEntry:
		if !q.hasMarkRoom() {
			return errNoMarkMemory
		}
		q.survey.remove(q.outcomes.rescheduled(r))
	}
	q.cancel(r.Offset)
	return nil
}

// cancel takes an unfinished job. If that has no entry, the caller removes it from the survey.
func (q *Queue) cancel(offset topology.Offset) {
	q.totals.Canceled++
	q.outcomes.set(offset, markCanceled)
	if e := q.find(offset); e != nil {
		q.settle(e)
	}
}

// Retry makes a job due after a delay (Q12). A finished one starts again without deliveries, and outside
// key order unless the scan has yet to reach it. One that waits in a lane leaves it.
func (q *Queue) Retry(r Seen, delay time.Duration) error {
	defer q.commit()
	q.trackOutcomes()
	job := q.Job(r)
	due := q.m.now
	if delay > 0 {
		due = q.deadline(delay)
	}
	switch {
	case !q.outcomes.tracked:
		return errUntracked
	case job.State.IsRunning():
		return ErrRunning
	case job.State == topology.StateReady && delay <= 0:
		return nil
	case job.hasEntry && job.State != topology.StateDead:
		e := q.find(r.Offset)
		f := e.fields
		if !f.isRetrying() {
			f.Since = due
		}
		q.readyAfter(e, f, delay)
		return nil
	case !job.hasEntry && q.isUnreached(r):
		if !q.hasMarkRoom() {
			return errNoMarkMemory
		}
		return q.reschedule(r, due)
	}
	return q.redeliver(r.Offset, r.Tenant, due)
}

// reschedule sets the due time of a job that is yet to get its entry.
func (q *Queue) reschedule(r Seen, due int64) error {
	isInLane := r.Tenant != 0 && r.Offset < q.next
	if isInLane {
		if err := q.checkRoom(); err != nil {
			return err
		}
	}
	q.outcomes.put(mark{from: r.Offset, to: r.Offset + 1, kind: markRescheduled, due: due})
	if r.Offset < q.survey.to {
		q.survey = survey{}
	}
	if isInLane {
		q.detach(r)
	}
	return nil
}

// checkRoom returns an error if the queue cannot add an entry.
func (q *Queue) checkRoom() error {
	if n, limit := q.room(); n == 0 {
		return fmt.Errorf("%w: the queue has too many unsettled records (%s)", topology.ErrBusy, limit)
	}
	return nil
}

// Redeliver makes a settled record ready again, outside key order. An unsettled one is left alone.
func (q *Queue) Redeliver(offset topology.Offset, tenant uint64) error {
	defer q.commit()
	return q.redeliver(offset, tenant, q.m.now)
}

// RetryDead is Redeliver for jobs that have dead letters, in one step. It returns an error for each, which
// is ErrFinished for a job that is known to have been acknowledged or canceled since it died.
func (q *Queue) RetryDead(records []Seen) []error {
	// Jobs that no worker takes soon begin to wait, so that they can be parked.
	due := q.m.now
	if len(q.ready)+len(records) > maxUnparked && q.m.mayPark() {
		due++
		q.parksAll = true
	}
	errs := make([]error, len(records))
	for i, r := range records {
		switch state := q.Job(r).State; state {
		case topology.StateAcked, topology.StateCanceled:
			errs[i] = ErrFinished
		case topology.StateDead, topology.StateSettled:
			errs[i] = q.redeliver(r.Offset, r.Tenant, due)
		}
	}
	q.commit()
	return errs
}

func (q *Queue) redeliver(offset topology.Offset, tenant uint64, due int64) error {
	if e := q.find(offset); e != nil {
		if e.State == seeking || e.State == dead {
			return errSettling
		}
		return nil
	}
	switch {
	case offset >= q.next:
		return nil
	case offset < q.m.released:
		return fmt.Errorf("%w: retention is deleting the record", topology.ErrGone)
	}
	if err := q.checkRoom(); err != nil {
		return err
	}
	q.recentlyDead = slices.DeleteFunc(q.recentlyDead, func(dead topology.Offset) bool { return dead == offset })
	q.outcomes.set(offset, unmarked)
	q.add(Seen{Offset: offset, Since: due, Tenant: tenant})
	q.storedFloor = min(q.storedFloor, offset)
	return nil
}

// PurgeOptions select the jobs of a purge.
type PurgeOptions struct {
	Scheduled bool `json:"scheduled,omitempty"` // also those whose delay has not ended
	DryRun    bool `json:"dryRun,omitempty"`
}

// Purge cancels the jobs of p that are not running. Of a job that has an entry, p needs only the offset.
// A page that starts at next must be complete, because the scan then passes it.
func (q *Queue) Purge(p *Page, options PurgeOptions) (counts topology.Purge, _ error) {
	var victims []topology.Offset
	lacksEntry := false
	for _, job := range q.Jobs(p.Records) {
		isDelayed := job.Due.UnixMilli() > q.m.now
		switch {
		case job.State.IsFinished():
		case job.State.IsRunning():
			counts.Running++
		case isDelayed && !job.retrying && !options.Scheduled:
			counts.Scheduled++
		default:
			victims = append(victims, job.Offset)
			lacksEntry = lacksEntry || !job.hasEntry
		}
	}
	counts.Purged = int64(len(victims))
	if options.DryRun {
		return counts, nil
	}

	defer q.commit()
	q.trackOutcomes()
	if !q.outcomes.tracked {
		return topology.Purge{}, errUntracked
	}
	if lacksEntry {
		if !q.hasMarkRoom() {
			return topology.Purge{}, errNoMarkMemory
		}
		q.survey = survey{}
	}
	for _, it := range q.parked.take(victims...) { // one at a time would encode a block for each
		q.unpark(it)
	}
	for _, offset := range victims {
		q.cancel(offset)
	}
	if room, _ := q.room(); int64(room) >= counts.Scheduled {
		q.Examine(p) // so that the marks can be forgotten, and the counts are exact
	}
	return counts, nil
}
