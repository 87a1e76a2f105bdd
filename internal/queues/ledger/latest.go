package ledger

import (
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A queue with the ordering "latest" runs only the latest job of each key (Q17):
//
//  1. The scan runs ahead of delivery, and makes each job the head of its key. No head counts successors.
//  2. If the old head and the new job are both due, the new one takes over the entry and its place in line.
//     That is all that a job of a backlog costs, and it keeps a busy key from going to the back forever.
//  3. An old head whose own delay had not ended when the new job arrived is replaced.
//  4. Any other stays ahead of the new head, as in a batch (batches.go), and so blocks it. It is replaced
//     once it is idle, and the new head is due.
//  5. A finished job that is retried becomes the head too, but is blocked until Reexamine has read the log
//     behind it. If that has a later job of its key, it is replaced.
//
// Invariants:
//
//   - Every unfinished job below next has an entry, and only the first entry of a key can start.
//   - A job is replaced only while a later one of its key exists that is not canceled.
//
// Most jobs may end as replaced, so that is the outcome that needs no mark here, and an ack gets one.
//
// Keeping the jobs behind their head, as in key order, and skipping them when the key passes on would need
// neither step 2 nor step 4. But a key would take memory and further reads for each job, and the skipped
// jobs would count as backlog.

// maxUnstoredScan is how many offsets such a queue examines before it stores its progress without a lease.
const maxUnstoredScan = 64 * MaxPage

// RunsLatest reports whether the queue runs only the latest job of each key.
func (d *Definition) RunsLatest() bool { return d.Ordering == topology.OrderingLatest }

// examineLatest is step 1, for a job that arrived at the given time.
func (q *Queue) examineLatest(r Seen, arrived int64) {
	mark := q.outcomes.marks.at(r.Offset).kind
	if mark == markCanceled {
		q.outcomes.repeat(r.Offset)
		return
	}
	q.survey.pop(r, false)
	head := q.head(r.Key)
	isHeadInLine := head != nil && head.State == ready && head.kind() == fresh
	if isHeadInLine && r.Since <= q.m.now && mark == unmarked {
		q.takeOver(head, r, arrived)
		return
	}
	q.vacate(head, arrived)
	q.giveKey(q.admit(r, fresh), r.Key)
	q.replaceOutdated()
}

// vacate takes the key from a head, if there is one, for a job that arrived at the given time.
func (q *Queue) vacate(head *entry, arrived int64) {
	switch {
	case head == nil:
	case head.isIdle() && head.kind() == fresh && head.Since > arrived:
		q.replace(head)
	default:
		q.stayAhead(head)
	}
}

// isIdle reports whether a job is unfinished, and nobody has it.
func (f *fields) isIdle() bool { return f.State == ready || f.State == waiting }

// returnsAhead reports whether a job waits for another delivery, although its key has a later job.
func (f *fields) returnsAhead() bool { return f.Batch != 0 && f.isIdle() && f.kind() == returning }

// isOutdated reports whether e must give way to the next job of its key. A job that has been due gives way
// only to one that is due. Otherwise tomorrow's job would cancel today's retry, and a key whose jobs are
// always delayed might never get a turn.
func (q *Queue) isOutdated(e, next *entry) bool {
	switch {
	case !e.isIdle():
		return false
	case e.Unchecked: // the check of step 5 would find next
		return true
	case e.returnsAhead() && q.capacity.hasTooManyAhead():
		return true
	}
	return !next.isDelayed(q.m.now)
}

// contest notes a key of which an entry may be outdated. Replacing it at once would change entries in the
// middle of another transition, and on a standby, which must keep its source's state.
func (q *Queue) contest(key uint64) {
	if !q.RunsLatest() || !slices.ContainsFunc(q.entries.batches.byKey[key], (*entry).isIdle) {
		return
	}
	if q.contested == nil {
		q.contested = map[uint64]bool{}
	}
	q.contested[key] = true
	q.woken = true
}

// replaceOutdated completes step 4 for the contested keys.
func (q *Queue) replaceOutdated() {
	if len(q.contested) == 0 {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(q.contested)) {
		next := q.head(key)
		for _, e := range slices.Backward(slices.Clone(q.entries.batches.byKey[key])) {
			if next != nil && q.isOutdated(e, next) {
				q.giveWay(e, next)
			} else {
				next = e
			}
		}
	}
	q.contested = nil
}

// replaceOutdatedOf is like replaceOutdated, but also notices that the parked head of a key has fallen due.
func (q *Queue) replaceOutdatedOf(key uint64) {
	if q.RunsLatest() {
		q.head(key)
		q.replaceOutdated()
	}
}

// hasLaterEntry reports whether a later job of r's key is unfinished. It unparks the key's head.
func (q *Queue) hasLaterEntry(r Seen) bool {
	q.head(r.Key)
	entries := q.batchOf(r.Key)
	return len(entries) > 0 && entries[len(entries)-1].offset > r.Offset
}

// checkRetried is step 5, for a page that starts at Plan.Rescan. One pass serves all keys.
func (q *Queue) checkRetried(p *Page) {
	for _, r := range p.Records {
		e := q.chains.heads[r.Key]
		isLater := e != nil && e.Unchecked && e.offset < r.Offset
		if isLater && !q.outcomes.isCanceled(r.Offset) {
			q.replace(e)
		}
	}
	var checked []*entry
	for e := range q.chains.seeking {
		if p.From <= e.known {
			e.known = max(e.known, p.To)
		}
		if e.known >= q.next {
			checked = append(checked, e)
		}
	}
	slices.SortFunc(checked, byOffset)
	for _, e := range checked {
		q.confirmLatest(e)
	}
	q.commit()
}

// isBehindEarlierJob reports whether the next job of a key waits for one that has stayed ahead, or is stopping.
func (t *jobTable) isBehindEarlierJob(it *item) bool {
	if t.entries.stops.holds(it.orderKey()) {
		return true
	}
	if !t.RunsLatest() {
		return false
	}
	ahead := t.entries.batches.byKey[it.orderKey()]
	return len(ahead) > 0 && ahead[0].offset < it.offset
}

// wasReplaced reports whether a settled job is known to have been replaced.
func (t *jobTable) wasReplaced(offset topology.Offset) bool {
	return t.RunsLatest() && t.outcomes.knowsUnmarked(offset) && t.outcomes.marks.at(offset).kind == unmarked
}

// hasLongUnstoredScan bounds the removed entries that wait for the next record, and what a failover must
// read again. Storing each page would cost more than reading it.
func (q *Queue) hasLongUnstoredScan() bool {
	if !q.RunsLatest() {
		return false
	}
	return len(q.dirty) > 2*len(q.entries.active)+MaxPage || q.next-q.storedNext >= maxUnstoredScan
}

// StoreReplacements writes the replacements that no record has included yet. It precedes a response that
// relies on them: after a failover, a cancel of the successor could otherwise bring a replaced job back.
func (q *Queue) StoreReplacements() {
	if q.RunsLatest() {
		q.flush()
	}
}
