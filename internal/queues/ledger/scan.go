package ledger

import "github.com/skeinmq/skein/internal/core/topology"

// MaxPage is the most records of a Page that may all get entries.
const MaxPage = 1024

// Page is the records that a queue delivers from the offsets [From, To). The other offsets have no
// record, or one that the filter rejects.
type Page struct {
	Reset    int64 // of the Plan's Definition
	From, To topology.Offset
	Records  []Seen
	// Arrived has the Unix ms at which each record was written, if Definition.RunsLatest.
	Arrived []int64
	Lost    int64 // offsets that were deleted, compacted or damaged
}

// Seen describes a record.
type Seen struct {
	Offset topology.Offset
	Since  int64  // Unix ms: its append time, or the end of its delay (Q7). It waits until then.
	Key    uint64 // a hash; 0 outside key order
	Tenant uint64 // if Definition.UsesLanes; Key is then its lane (Q13)
}

// Examine advances next over p, unless the queue has moved since its Plan.
func (q *Queue) Examine(p *Page) {
	if p.Reset != q.Reset || p.From != q.next {
		return
	}
	q.trackOutcomes()
	if p.Lost > 0 {
		q.survey.restart()
		q.outcomes.raise(p.To) // a damaged record may be repaired
	}
	remember := q.capacity.hasSpareMemory()
	parked := 0
	if q.MaxPerKey > 0 {
		parked = q.entries.parked.count()
	}
	runsLatest := q.RunsLatest()
	for i, r := range p.Records {
		if runsLatest {
			q.examineLatest(r, p.Arrived[i])
			continue
		}
		first := q.head(r.Key)
		if first == nil {
			if !q.outcomes.isCanceled(r.Offset) {
				q.survey.pop(r, false)
				if q.needsNoLane(r, parked) {
					r.Key = 0 // and so it delays no later job
				}
				q.giveKey(q.admit(r, fresh), r.Key)
			} else {
				q.outcomes.repeat(r.Offset)
			}
			continue
		}
		if r.Offset < q.survey.to {
			q.survey.successors++
		}
		q.chains.extend(first, r, remember)
		q.countCanceled(r, 1)
		q.touch(first)
		if q.leavesLane(r) {
			q.survey.remove(q.outcomes.rescheduled(r))
			q.detach(r)
		}
	}
	q.next = p.To
	q.outcomes.countLost(q.outcomes.lostIn(p), q.m.now)
	if q.entries.turns.startable == 0 || q.hasLongUnstoredScan() { // otherwise the record of the lease includes these changes
		q.flush()
	}
	q.publish()
}

// Reexamine finds the next records of keys in p, which starts at Plan.Rescan.
func (q *Queue) Reexamine(p *Page) {
	if p.Reset != q.Reset {
		return
	}
	if q.RunsLatest() {
		q.checkRetried(p)
		return
	}
	incomplete := q.chains.search(p, q.next, q.capacity.hasSpareMemory(), q.isPassedOver)
	for _, e := range incomplete {
		lost := q.chains.dropMissing(e, &q.outcomes)
		q.outcomes.countLost(lost, q.m.now)
		q.survey.restart()
		q.outcomes.raise(q.next)
		q.touch(e)
	}
	for _, e := range q.chains.takeFound() {
		if e.State == seeking {
			q.settle(e)
		} else {
			q.leaveLane(e)
		}
		if e.State == waiting { // it could not be parked while it was seeking
			q.entries.newlyWaiting = append(q.entries.newlyWaiting, e)
		}
	}
	if len(incomplete) > 0 {
		q.flush()
	}
	q.publish()
}
