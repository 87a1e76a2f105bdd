package ledger

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Job is the state of one job (Q12). It names no partition.
type Job struct {
	topology.QueueEntry
	place    place
	retrying bool
	// returning means that the job was delivered before, or that an operator has retried it.
	returning bool
}

// Matches reports whether a list of the given state includes j.
func (j *Job) Matches(state topology.QueueState) bool {
	switch state {
	case "":
		return !j.State.IsFinished()
	case topology.StateAll:
		return true
	case topology.StateRetrying:
		return j.retrying && !j.State.IsFinished()
	}
	return j.State == state
}

// eachJob yields records, which ascend, with their states. It leaves parked entries packed. The loop must not
// change the queue.
func (t *jobTable) eachJob(records []Seen) iter.Seq2[Seen, Job] {
	return func(yield func(Seen, Job) bool) {
		parked := parkedReader{set: &t.entries.parked}
		for _, r := range records {
			var job Job
			at, it := t.locate(r, &parked)
			if at.hasEntry() {
				job = t.jobOf(it)
			} else {
				job.QueueEntry = t.withoutEntry(r, at)
				job.returning = t.outcomes.marks.at(r.Offset).kind == markRescheduled
			}
			job.place = at
			if !yield(r, job) {
				return
			}
		}
	}
}

// Jobs returns the states of records, which ascend.
func (t *jobTable) Jobs(records []Seen) []Job {
	jobs := make([]Job, 0, len(records))
	for _, job := range t.eachJob(records) {
		jobs = append(jobs, job)
	}
	return jobs
}

// Job returns the state of one record.
func (t *jobTable) Job(r Seen) Job { return t.Jobs([]Seen{r})[0] }

// IsKnownUnfinished reports whether a job has an unpacked entry that is unfinished. The state of any other job
// may depend on its record.
func (t *jobTable) IsKnownUnfinished(offset topology.Offset) bool {
	e := t.entries.active[offset]
	return e != nil && e.State != dead && e.State != seeking
}

func (t *jobTable) jobOf(it item) Job {
	if it.State == waiting && it.Due <= *t.now {
		it.State = ready
	}
	job := Job{QueueEntry: it.shown(), retrying: it.isRetrying()}
	job.returning = it.wasDelivered() || it.kind() == returning
	job.Failure = it.Failure
	if it.State == ready && t.isBehindEarlierJob(&it) {
		job.State = topology.StateBlocked
	}
	return job
}

// shown returns the entry as the API shows it.
func (it *item) shown() topology.QueueEntry {
	shown := topology.QueueEntry{
		Offset: it.offset, State: stateNames[it.State], Deliveries: int(it.Deliveries), Since: time.UnixMilli(it.Since).UTC(),
		Reason: it.Reason, Successors: int(it.Behind),
	}
	if it.State == leased || it.State == waiting {
		shown.Due = time.UnixMilli(it.Due).UTC()
	}
	if it.State == leased || it.State == held {
		shown.Worker = it.Worker
	}
	if it.isRunning() && it.Started != 0 {
		shown.StartedAt = time.UnixMilli(it.Started).UTC()
	}
	return shown
}

// withoutEntry returns the state of a job that has finished, or that the scan has not reached.
func (t *jobTable) withoutEntry(r Seen, at place) topology.QueueEntry {
	r = t.outcomes.rescheduled(r)
	shown := topology.QueueEntry{Offset: r.Offset, Since: time.UnixMilli(r.Since).UTC()}
	kind := t.outcomes.marks.at(r.Offset).kind
	switch {
	case kind == markCanceled:
		shown.State = topology.StateCanceled
	case at != placeFinished:
		shown.State = topology.StateReady
		if r.Since > *t.now {
			shown.State = topology.StateWaiting
			shown.Due = shown.Since
		}
		isBehindHead := t.isSuccessor(r) && !t.leavesLane(r)
		if isBehindHead || t.entries.stops.holds(r.Key) {
			shown.State = topology.StateBlocked
		}
	case kind == markDead:
		shown.State = topology.StateDead
	case kind == markAcked:
		shown.State = topology.StateAcked
	case kind != unmarked || !t.outcomes.knowsUnmarked(r.Offset):
		shown.State = topology.StateSettled
	default:
		shown.State = t.unmarkedState()
	}
	return shown
}

// unmarkedState returns the outcome that needs no mark.
func (d *Definition) unmarkedState() topology.QueueState {
	if d.RunsLatest() {
		return topology.StateReplaced
	}
	return topology.StateAcked
}

// Walk is the next step of a pass over the jobs in one state. If it has neither part, the pass is complete.
type Walk struct {
	// Offsets are the next jobs, in ascending order, if the ledger knows them without reading the log.
	Offsets []topology.Offset
	// Read is otherwise the part of the log that may hold the next ones.
	Read Stretch
}

// PlanWalk returns where the next jobs in a state are among the offsets [from, end), for up to limit of
// them. The state is one of topology.ParseJobState.
func (t *jobTable) PlanWalk(state topology.QueueState, from, end topology.Offset, limit int) Walk {
	read := Stretch{Definition: t.Definition, From: math.MaxInt64, To: end, Room: limit}
	switch state {
	case "", topology.StateReady, topology.StateWaiting, topology.StateBlocked:
		read.From = t.firstUnreached(from)
	case topology.StateAll:
		read.From = from
	case t.unmarkedState():
		if t.outcomes.tracked {
			read.From = max(from, t.outcomes.from)
			read.To = min(end, t.next)
		}
	}
	if read.From < t.next { // a page lies on one side of next, so that Purge can examine it
		read.To = min(read.To, t.next)
	}
	if known := min(end, read.From); from < known {
		if offsets := t.knownJobs(state, from, known, limit); len(offsets) > 0 {
			return Walk{Offsets: offsets, Read: Stretch{Definition: t.Definition}}
		}
	}
	return Walk{Read: read}
}

// knownJobs returns the first offsets in [from, end), up to limit, whose entry or mark has the given state.
func (t *jobTable) knownJobs(state topology.QueueState, from, end topology.Offset, limit int) (offsets []topology.Offset) {
	matches := func(it item) bool {
		if it.offset < from || it.offset >= end || it.State == seeking {
			return false
		}
		job := t.jobOf(it)
		return job.Matches(state)
	}
	for _, e := range t.entries.active {
		if matches(item{e.offset, e.fields}) {
			offsets = append(offsets, e.offset)
		}
	}

	enough := len(offsets) + limit
	for _, b := range t.entries.parked.blocks[t.entries.parked.search(from):] {
		if b.first >= end || len(offsets) >= enough {
			break
		}
		if !b.mayHold(state, *t.now) {
			continue
		}
		for _, it := range b.items() {
			if matches(it) {
				offsets = append(offsets, it.offset)
			}
		}
	}

	kind := map[topology.QueueState]markKind{
		topology.StateDead: markDead, topology.StateCanceled: markCanceled, topology.StateAcked: t.ackMark(),
	}[state]
	if kind != unmarked {
		marks := t.outcomes.marks
		for _, m := range marks[marks.search(from):] {
			if m.kind != kind {
				continue
			}
			for offset := max(from, m.from); offset < min(end, m.to) && len(offsets) < enough; offset++ {
				offsets = append(offsets, offset)
			}
		}
	}
	slices.Sort(offsets)
	offsets = slices.Compact(offsets) // a job whose dead letter is not written yet has an entry and a mark
	return offsets[:min(limit, len(offsets))]
}

// mayHold spares a list the decoding of the blocks that have no job in its state.
func (b *block) mayHold(state topology.QueueState, now int64) bool {
	switch state {
	case "", topology.StateWaiting:
		return true
	case topology.StateReady, topology.StateBlocked:
		return b.firstDue() <= now
	case topology.StateRetrying:
		return b.retrying > 0
	}
	return false
}

// CountLeases adds the number of running jobs of each worker to counts.
func (t *jobTable) CountLeases(counts map[string]int64) {
	for _, e := range t.entries.active {
		if e.State == leased || e.State == held {
			counts[e.Worker]++
		}
	}
}
