package ledger

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A receiver of an SQS FIFO queue gets several jobs of a key at once (Q6):
//
//  1. PlanBatches follows each ready job with the next ones of its key.
//  2. As Lease takes them, each passes the key on, as a job leaves its lane. It keeps the key in
//     fields.Batch. Such entries, followed by the key's head, are the key's batch.
//  3. A ready entry of a batch is blocked unless it is the first. That is derived after each change, and not
//     stored.
//
// A job waits only for those ahead of it. The first can return while later ones are still leased, and a
// response never passes a leased job, so the jobs that were never delivered stay behind the whole batch.
//
// Each job thus has its own lease and count, and finishes in any order. Keeping the key at the first job
// would instead need a mark for each later one that has finished.

// maxBatch is the most jobs of a key in one response.
const maxBatch = 10

// batchSet has the entries that have passed their key on, and are unfinished. They are never parked.
type batchSet struct {
	byKey   map[uint64][]*entry // in offset order
	entries int
}

// add takes entries in offset order, and ignores one without Batch.
func (s *batchSet) add(e *entry) {
	if e.Batch == 0 {
		return
	}
	if s.byKey == nil {
		s.byKey = map[uint64][]*entry{}
	}
	s.byKey[e.Batch] = append(s.byKey[e.Batch], e)
	s.entries++
}

// remove undoes add.
func (s *batchSet) remove(e *entry) {
	s.byKey[e.Batch] = slices.DeleteFunc(s.byKey[e.Batch], func(other *entry) bool { return other == e })
	if len(s.byKey[e.Batch]) == 0 {
		delete(s.byKey, e.Batch)
	}
	s.entries--
}

// orderKey returns the key whose batch an entry belongs to, or 0.
func (f *fields) orderKey() uint64 { return cmp.Or(f.Batch, f.Key) }

// batchOf returns the active entries of a key, in order.
func (t *jobTable) batchOf(key uint64) []*entry {
	batch := t.entries.batches.byKey[key]
	if head := t.chains.heads[key]; head != nil {
		return append(slices.Clip(batch), head)
	}
	return batch
}

// ahead returns the entries that precede e in its batch.
func (t *jobTable) ahead(e *entry) []*entry {
	batch := t.entries.batches.byKey[e.orderKey()]
	n, _ := slices.BinarySearchFunc(batch, e, byOffset)
	return batch[:n]
}

// PlanBatches is like Plan, but fills the response from as few keys as it can. It ignores suspects.
//
// A batch takes one turn, so a key that keeps failing would get ten deliveries for each fresh job. While
// fresh jobs are ready, the followers of a returning job therefore get only the space that is left (Q3).
func (q *Queue) PlanBatches(want int) Plan {
	p := q.Plan(want)
	p.IgnoreSuspects()
	if q.Ordering != topology.OrderingKey || len(p.Ready) == 0 {
		return p
	}
	want = min(want, q.MaxLeased-q.entries.running)
	// Batches that fail again and again must leave entries to other keys.
	room := min(p.Room, q.capacity.returnRoom()/2-q.entries.batches.entries)

	var batches [][]topology.Offset
	space := want
	addFollowers := func(i int) {
		first := q.entries.active[batches[i][0]]
		followers, newEntries := q.followers(first, min(maxBatch-1, space), room)
		batches[i] = append(batches[i], followers...)
		space -= len(followers)
		room -= newEntries
	}
	hasFresh := q.entries.turns.startableFresh > 0
	var postponed []int
	for i, offset := range p.Ready {
		if space == 0 {
			break
		}
		batches = append(batches, []topology.Offset{offset})
		space--
		if hasFresh && q.entries.active[offset].line == returning {
			postponed = append(postponed, i)
		} else {
			addFollowers(i)
		}
	}
	// If space is left, p.Short already asks for further fresh jobs, which would take it.
	if space == 0 {
		p.Short = q.capacity.shortage(1)
		if len(batches) > 1 && q.next-p.Ready[0] < MaxPage { // the first key may have more jobs nearby
			p.Short = want
		}
	}
	for _, i := range postponed {
		addFollowers(i)
	}
	p.Ready = slices.Concat(batches...)
	return p
}

// followers returns up to limit of the jobs that can directly follow e in a response. Up to room of them
// need a new entry.
func (q *Queue) followers(e *entry, limit, room int) (offsets []topology.Offset, newEntries int) {
	last := e
	for _, other := range q.batchOf(e.orderKey()) {
		if other.offset <= e.offset {
			continue
		}
		// A worker does not run the jobs behind one that fails. They must not use up their deliveries there.
		needsOwnTurn := other.Deliveries > 0 && q.hasLeftAtMost(other, 1)
		if other.State != ready || needsOwnTurn || len(offsets) == limit {
			return offsets, 0
		}
		offsets = append(offsets, other.offset)
		last = other
	}
	parked := parkedReader{set: &q.entries.parked}
	for _, r := range last.successors {
		if len(offsets) == limit || newEntries >= room {
			break
		}
		at, _ := q.locate(r, &parked)
		isMarked := q.outcomes.marks.at(r.Offset).kind != unmarked
		if at != placeBehindKey || isMarked || r.Since > q.m.now {
			break
		}
		offsets = append(offsets, r.Offset)
		newEntries++
	}
	return offsets, newEntries
}

// leasable returns the entry of a planned job if that can still follow those that its Grant has started, or
// else nil. It is step 2.
func (q *Queue) leasable(offset topology.Offset, started []*entry) *entry {
	e := q.entries.active[offset]
	if e != nil && e.State == ready && !e.blocked {
		return e
	}
	if len(started) == 0 || q.Ordering != topology.OrderingKey {
		return nil
	}
	previous := started[len(started)-1]
	next, _ := q.followers(previous, 1, 1)
	if !slices.Contains(next, offset) {
		return nil
	}
	if previous.Key != 0 {
		q.stayAhead(previous)
	}
	return q.entries.active[offset]
}

// orderBatch is step 3.
func (q *Queue) orderBatch(key uint64) {
	if key == 0 {
		return
	}
	isStopping := q.entries.stops.holds(key)
	if len(q.entries.batches.byKey[key]) == 0 && !isStopping { // the usual case needs no list
		if head := q.chains.heads[key]; head != nil {
			q.setBlocked(head, head.awaitsCheck())
		}
		return
	}
	for i, e := range q.batchOf(key) {
		followsOther := i > 0 || isStopping
		isBehind := followsOther && e.State == ready
		q.setBlocked(e, isBehind || e.awaitsCheck())
	}
	q.contest(key)
}

func (q *Queue) setBlocked(e *entry, blocked bool) {
	if e.blocked != blocked {
		q.entries.unlink(e)
		e.blocked = blocked
		q.link(e)
	}
}

// advanceLetter moves a letter that may be written to the front of letters.queued, and reports whether there
// is one. The letters of a batch are written one after the other, so that they keep their order.
func (q *Queue) advanceLetter() bool {
	queued := q.letters.queued
	mayComeFirst := func(e *entry) bool {
		isLastDelivery := e.State == leased && q.hasLeftAtMost(e, 0)
		return e.State == dead || isLastDelivery
	}
	for i, e := range queued {
		if !slices.ContainsFunc(q.ahead(e), mayComeFirst) {
			queued[0], queued[i] = e, queued[0]
			return true
		}
	}
	return false
}
