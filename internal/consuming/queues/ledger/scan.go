package ledger

import (
	"github.com/skeinmq/skein/internal/consuming/queues/perkey"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// MaxPage is the most records of a Page.
	MaxPage = 1024
	// minEntries is how many entries a queue may have even when the memory is full.
	minEntries = 16
	// maxSuccessors is how many later records of a key are remembered (Q6).
	maxSuccessors = 1024
	// maxWaitingWithoutLanes leaves most entries to other tenants, even if all of these fall due together.
	maxWaitingWithoutLanes = topology.MaxQueueEntries / 5
)

// Limits that Plan and Status report.
const (
	LimitLeased  = "maxLeased"
	LimitEntries = "entries"
	LimitMemory  = "queue-memory"
)

// Plan is what a queue can deliver now, and what it must read to deliver more.
type Plan struct {
	*Definition
	Ready   []topology.Offset // the oldest ready entries
	Alone   bool              // Ready is one record, which must not share a response (Q5)
	Limit   string            // the limit that was reached, if any
	Overdue bool              // further entries are due, but still parked

	// Examine takes up to Room records from Next on. Short of them are needed to fill the response.
	Next        topology.Offset
	Room, Short int
	// Rescan, unless it is negative, is where Reexamine must look for the next records of some keys.
	Rescan topology.Offset
}

// Page is the records that a queue delivers from the offsets [From, To). The other offsets have no
// record, or one that the filter rejects.
type Page struct {
	Reset    int64 // of the Plan's Definition
	From, To topology.Offset
	Records  []Seen
	Lost     int64 // offsets that were deleted, compacted or damaged
}

// Seen describes a record.
type Seen struct {
	Offset topology.Offset
	Since  int64  // Unix ms: its append time, or the end of its delay (Q7). It waits until then.
	Key    uint64 // a hash; 0 outside key order
	Tenant uint64 // with MaxPerKey; Key is then its lane (Q13)
}

// Plan plans a response of up to want records.
func (q *Queue) Plan(want int) Plan {
	if !q.Paused {
		q.unparkDue(min(want, q.MaxLeased-q.leased))
	}
	p := Plan{Definition: q.Definition, Next: q.next, Rescan: q.rescan(), Overdue: q.parked.nextDue() <= q.m.now}
	if p.Room, p.Limit = q.room(); q.leased >= q.MaxLeased {
		p.Limit = LimitLeased
	}
	if want = min(want, q.MaxLeased-q.leased); q.Paused || want <= 0 {
		return p
	}
	picked := perkey.Pick(&q.tenants, q.MaxPerKey, q.ready, want)
	p.Short = want - len(picked)
	for _, e := range picked {
		// A record that makes workers crash must not use up the deliveries of its neighbors. Nor must
		// Kafka clients, which release whole prefetched batches when they close.
		alone := e.Expired && q.isSuspectAfterExpiry(e) || e.Session != 0 && e.Deliveries > 1 && q.hasLeftAtMost(e, 1)
		if !alone || len(p.Ready) == 0 {
			p.Ready, p.Alone = append(p.Ready, e.offset), alone
		}
		if alone {
			p.Short = 0
			break
		}
	}
	return p
}

// deliverable counts the ready entries that MaxPerKey allows to start.
func (q *Queue) deliverable() int { return len(q.ready) - q.tenants.Blocked(q.MaxPerKey) }

// room returns how many records may be examined, and if that is none, the limit. Any of them may have to
// be parked.
func (q *Queue) room() (int, string) {
	n, limit := q.entryRoom()
	if n == 0 || !q.m.mayPark() {
		return n, limit
	}
	parkable := q.m.cfg.Parked.room(q.Definition, q.parkedShare)
	if parkable == 0 {
		return 0, LimitMemory
	}
	return min(n, parkable), ""
}

// entryRoom returns how many entries may be added or unparked, and if that is none, the limit.
func (q *Queue) entryRoom() (int, string) {
	count := len(q.entries)
	if q.m.mayPark() { // which bounds the waiting ones
		count -= q.waiting
	}
	pool := q.m.cfg.Memory
	n := min(topology.MaxQueueEntries-count, MaxPage)
	switch {
	case n <= 0:
		return 0, LimitEntries
	case q.bytes < pool.Limit()/4 && pool.Allows(q.Creator, int64(n)*entryBytes):
		return n, ""
	case count < minEntries:
		return minEntries - count, ""
	}
	return 0, LimitMemory
}

// rescan alternates between two of the keys that lack their next record: the oldest, whose pass serves
// all others, and the newest, which would otherwise wait for that pass.
func (q *Queue) rescan() topology.Offset {
	from := topology.Offset(-1)
	for e := range q.seeking {
		if from < 0 || e.known > from == q.rescanNewest {
			from = e.known
		}
	}
	return from
}

// Examine advances next over p, unless the queue has moved since its Plan.
func (q *Queue) Examine(p *Page) {
	if p.Reset != q.Reset || p.From != q.next {
		return
	}
	q.trackOutcomes()
	if p.Lost > 0 {
		q.survey = survey{}
		q.outcomes.raise(p.To) // a damaged record may be repaired
	}
	remember := q.hasSpareMemory()
	parked := 0
	if q.MaxPerKey > 0 {
		parked = q.parked.count()
	}
	for _, r := range p.Records {
		first := q.head(r.Key)
		if first == nil {
			if !q.outcomes.isCanceled(r.Offset) {
				q.survey.pop(r, false)
				if q.needsNoLane(r, parked) {
					r.Key = 0 // and so it delays no later job
				}
				q.add(r)
			} else {
				q.outcomes.repeat(r.Offset)
			}
			continue
		}
		if r.Offset < q.survey.to {
			q.survey.successors++
		}
		if complete := len(first.successors) == int(first.Behind); complete && !q.remember(first, r, remember) {
			first.known = r.Offset
		}
		first.Behind++
		q.touch(first)
		if q.leavesLane(r) {
			q.survey.remove(q.outcomes.rescheduled(r))
			q.detach(r)
		}
	}
	q.next = p.To
	q.countLost(p.Lost)
	if q.deliverable() == 0 { // otherwise the record of the lease includes these changes
		q.flush()
	}
	q.publish()
}

// needsNoLane reports whether a tenant's record can have an entry of its own without hiding other tenants
// (Q13). An operator can then run a delayed job before the earlier ones. parked counts the parked entries.
func (q *Queue) needsNoLane(r Seen, parked int) bool {
	if r.Since <= q.m.now {
		return q.tenants.IsSmall(r.Tenant, q.MaxPerKey)
	}
	return r.Tenant != 0 && q.waiting+parked < maxWaitingWithoutLanes
}

// Reexamine finds the next records of keys in p, which starts at Plan.Rescan.
func (q *Queue) Reexamine(p *Page) {
	if p.Reset != q.Reset {
		return
	}
	to, remember, full := min(p.To, q.next), q.hasSpareMemory(), map[*entry]bool{}
	lost := q.totals.Lost
	searches := func(e *entry) bool { return len(e.successors) < int(e.Behind) && p.From <= e.known && !full[e] }
	for _, r := range p.Records {
		if e := q.keys[r.Key]; e != nil && searches(e) && e.known <= r.Offset && r.Offset < to {
			if e.known = r.Offset; q.remember(e, r, remember) {
				e.known++
			} else {
				full[e] = true
			}
		}
	}
	for _, e := range q.keys {
		if !searches(e) {
			continue
		}
		if e.known = max(e.known, to); e.known >= q.next { // the others were compacted or deleted
			q.countLost(int64(e.Behind) - int64(len(e.successors)))
			q.survey = survey{}
			q.outcomes.raise(q.next)
			e.Behind = int32(len(e.successors))
			q.touch(e)
		}
	}
	for e := range q.seeking {
		if len(e.successors) > 0 || e.Behind == 0 {
			q.settle(e)
		}
	}
	q.rescanNewest = !q.rescanNewest
	if q.totals.Lost > lost {
		q.flush()
	}
	q.publish()
}

// hasSpareMemory reports whether the queue may keep what it can do without: successors, and waiting
// entries that are not parked.
func (q *Queue) hasSpareMemory() bool {
	pool := q.m.cfg.Memory
	return q.m.bytes < pool.Limit()/16 && pool.Used() < pool.Limit()/2
}

// remember adds r to the successors of e if it may. A seeking entry always takes one.
func (q *Queue) remember(e *entry, r Seen, may bool) bool {
	if n := len(e.successors); n >= maxSuccessors || !may && (n > 0 || e.State != seeking) {
		return false
	}
	e.successors = append(e.successors, r)
	q.bytes += successorBytes
	return true
}

// add gives a record an entry. A redelivered or detached record has one already, and joins its key.
func (q *Queue) add(r Seen) *entry {
	r = q.outcomes.rescheduled(r)
	keepsOutcome := q.outcomes.isCanceled(r.Offset) || q.outcomes.isDetached(r.Offset)
	if !keepsOutcome {
		q.outcomes.set(r.Offset, unmarked)
	}
	e, f := q.find(r.Offset), fields{State: ready, Since: r.Since, Key: r.Key, Tenant: r.Tenant}
	if e != nil {
		e.Key, q.keys[r.Key] = r.Key, e
		q.touch(e)
		return e
	}
	if r.Since > q.m.now {
		f.State, f.Due = waiting, r.Since
	}
	e = &entry{queue: q, offset: r.Offset}
	q.entries[r.Offset] = e
	q.set(e, f)
	return e
}

// settle removes e, and passes its key to the next record of that key (Q6).
func (q *Queue) settle(e *entry) {
	if e.Behind > 0 && len(e.successors) == 0 {
		q.set(e, fields{State: seeking, Since: e.Since, Key: e.Key, Behind: e.Behind})
		return
	}
	q.passKey(e, fields{})
}

// passKey gives e the fields f, which have no key. If e has successors, it must know the first one, which
// gets an entry.
func (q *Queue) passKey(e *entry, f fields) {
	behind, successors := e.Behind, e.successors
	q.bytes -= successorBytes * int64(len(successors))
	e.successors = nil
	q.set(e, f)
	q.outcomes.repeat(e.offset)
	if behind == 0 {
		return
	}
	isCanceled := q.outcomes.isCanceled(successors[0].Offset)
	isDetached := q.outcomes.isDetached(successors[0].Offset)
	if isCanceled || isDetached {
		q.survey.popCanceled(successors[0])
	} else {
		q.survey.pop(successors[0], true)
	}
	wasRetried := q.find(successors[0].Offset) != nil // since any seek or cancel, which would have settled it
	next := q.add(successors[0])
	next.Behind, next.successors, next.known = behind-1, successors[1:], e.known
	q.bytes += successorBytes * int64(len(next.successors))
	isDropped := q.isSkipped(next) || isCanceled || isDetached
	if isDropped && !wasRetried {
		q.settle(next)
	}
}
