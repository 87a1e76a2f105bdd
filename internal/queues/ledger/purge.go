package ledger

import (
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A purge that follows a dry run cancels only jobs that the dry run has counted, although the ledger keeps
// no history. It tells them from the others by what each job stores:
//
//   - A job that is fresh now was fresh then, and its Since says whether it was due.
//   - An operator's retry sets Since. A returning job with a later Since has therefore come back since.
//
// PurgeExceptions lists the few jobs for which that is wrong.

// maxPostponed bounds PurgeExceptions.Postponed in a partition. A purge spares the jobs beyond it.
const maxPostponed = 1000

// PurgeOptions select the jobs of a purge.
type PurgeOptions struct {
	Scheduled bool `json:"scheduled,omitempty"` // also the fresh jobs whose delay has not ended
	// KeepRetrying spares the jobs that were delivered before, or that an operator has retried.
	KeepRetrying bool `json:"keepRetrying,omitempty"`
	DryRun       bool `json:"dryRun,omitempty"`
	// At is when the purge or its dry run began, in Unix ms. 0 means now.
	At int64 `json:"at,omitempty"`
	// Counted is set if the purge follows a dry run.
	Counted *PurgeExceptions `json:"counted,omitempty"`
	// BeyondLimit means that the page has jobs that wait for other partitions, and must get no entry (T9).
	BeyondLimit bool `json:"-"`
}

// PurgeExceptions are jobs that a dry run has found.
type PurgeExceptions struct {
	// Running ascends. These jobs were not counted, whatever becomes of them.
	Running []topology.Offset `json:"running,omitempty"`
	// Postponed jobs were counted, although their Since is later. The value is by how many ms, so that a
	// further retry shows.
	Postponed map[topology.Offset]int64 `json:"postponed,omitempty"`
}

// Add adds the exceptions of later offsets.
func (x *PurgeExceptions) Add(later PurgeExceptions) {
	x.Running = append(x.Running, later.Running...)
	for _, offset := range slices.Sorted(maps.Keys(later.Postponed)) {
		x.addPostponed(offset, later.Postponed[offset])
	}
}

func (x *PurgeExceptions) addPostponed(offset topology.Offset, by int64) {
	if x.Postponed == nil {
		x.Postponed = map[topology.Offset]int64{}
	}
	if len(x.Postponed) < maxPostponed {
		x.Postponed[offset] = by
	}
}

// PurgeStart is the state of a queue when a purge begins.
type PurgeStart struct {
	At    int64           `json:"at"`              // Unix ms
	Floor topology.Offset `json:"floor,omitempty"` // all earlier jobs have finished
	Reset int64           `json:"reset,omitempty"` // see Definition
}

// PurgeStart returns the present state.
func (q *Queue) PurgeStart() PurgeStart {
	return PurgeStart{At: q.m.now, Floor: q.floor(), Reset: q.Reset}
}

// PurgeExceptions returns those of p, for a dry run that began at the given time.
func (q *Queue) PurgeExceptions(p *Page, at int64) (x PurgeExceptions) {
	for _, job := range q.eachJob(p.Records) {
		switch {
		case job.State.IsFinished():
		case job.State.IsRunning():
			x.Running = append(x.Running, job.Offset)
		case job.returning && job.Since.UnixMilli() > at:
			x.addPostponed(job.Offset, job.Since.UnixMilli()-at)
		}
	}
	return x
}

// sparesReturning reports whether the purge leaves a job that was delivered or retried before.
func (o *PurgeOptions) sparesReturning(offset topology.Offset, since, now int64) bool {
	if o.KeepRetrying {
		return true
	}
	if o.Counted == nil {
		return false
	}
	_, wasRunning := slices.BinarySearch(o.Counted.Running, offset)
	by, wasPostponed := o.Counted.Postponed[offset]
	isStillPostponed := wasPostponed && since == o.At+by && since > now
	hasComeBack := since > o.At && !isStillPostponed
	return wasRunning || hasComeBack
}

// Purge cancels the selected jobs of p that are not running. Of a job that has an entry, p needs only the
// offset. A page that starts at next must be complete, because the scan then passes it.
func (q *Queue) Purge(p *Page, options PurgeOptions) (counts topology.Purge, _ error) {
	if options.At == 0 {
		options.At = q.m.now
	}
	var victims []Seen
	var offsets []topology.Offset
	lacksEntry := false
	for r, job := range q.eachJob(p.Records) {
		since := job.Since.UnixMilli()
		isScheduled := !job.returning && since > options.At
		switch {
		case job.State.IsFinished():
		case job.State.IsRunning():
			counts.Running++
		case job.returning && options.sparesReturning(job.Offset, since, q.m.now):
			counts.Retrying++
		case isScheduled && !options.Scheduled:
			counts.Scheduled++
		case options.DryRun:
			counts.Purged++
		default:
			counts.Purged++
			victims = append(victims, r)
			offsets = append(offsets, job.Offset)
			lacksEntry = lacksEntry || !job.place.hasEntry()
		}
	}
	if options.DryRun {
		return counts, nil
	}

	defer q.commit()
	q.trackOutcomes()
	if lacksEntry {
		if !q.hasMarkRoom() {
			return topology.Purge{}, errNoMarkMemory
		}
		q.survey.restart()
	}
	for _, it := range q.entries.parked.take(offsets...) { // one at a time would encode a block for each
		q.unpark(it)
	}
	for _, r := range victims {
		q.cancel(r)
	}
	room, _ := q.capacity.room()
	if int64(room) >= counts.Scheduled+counts.Retrying && !options.BeyondLimit {
		q.Examine(p) // so that the marks can be forgotten, and the counts are exact
	}
	return counts, nil
}

// PurgeBlockedLetters is Purge for the dead jobs below end whose letters fail for lack of space. They count
// as retrying. Their records would keep retention from freeing any space.
func (q *Queue) PurgeBlockedLetters(end topology.Offset, options PurgeOptions) (counts topology.Purge) {
	if !q.letters.lacksSpace {
		return counts
	}
	defer q.commit()
	for _, e := range q.entries.sorted() {
		switch {
		case e.State != dead || e.offset >= end:
		case options.sparesReturning(e.offset, e.Since, q.m.now):
			counts.Retrying++
		case options.DryRun:
			counts.Purged++
		default:
			counts.Purged++
			q.dropLetter(e)
		}
	}
	q.letters.removeDropped()
	return counts
}
