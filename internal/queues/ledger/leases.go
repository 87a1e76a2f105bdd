package ledger

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// reasonExpired is the reason of a delivery whose lease has expired.
const reasonExpired = "the lease expired"

// closeDelay outlasts the fetches that a Kafka client leaves waiting when it stops polling.
const closeDelay = time.Second

// maxLeasePeriod is how much longer than it was granted an extended lease can last after a failover.
const maxLeasePeriod = 30 * time.Second

// Grant is the outcome of reading the records of a Plan.
type Grant struct {
	Reset   int64             // of the Plan's Definition
	Offsets []topology.Offset // to lease, in the order of Plan.Ready
	Holder  core.LeaseHolder
	Lease   time.Duration // 0 means the queue's

	Gone       []topology.Offset // permanently without a record (Q3)
	Unreadable []topology.Offset // for now
	ReadFailed bool              // Unreadable is due to an error, and not to a download in progress
}

// Lease leases those offsets of g that are still ready (Q2). The runs ascend.
func (q *Queue) Lease(g *Grant) []core.LeasedRun {
	if g.Reset != q.Reset || q.Paused {
		return nil
	}
	for _, offset := range g.Gone {
		if e := q.entries.active[offset]; e != nil && e.State == ready {
			q.finish(e, markLost)
			q.survey.restart() // other records may be gone too
		}
	}
	for _, offset := range g.Unreadable {
		if e := q.entries.active[offset]; e != nil && e.State == ready {
			q.postponeUnreadable(e, g.ReadFailed)
		}
	}
	started := make([]*entry, 0, 16)
	for _, offset := range g.Offsets {
		e := q.leasable(offset, started)
		switch {
		case e == nil:
		case q.isSpent(e):
			q.kill(e, reasonExpired, e.Failure)
		default:
			q.start(e, g.Holder, g.Lease)
			started = append(started, e)
		}
	}
	q.commit()
	return leasedRuns(started)
}

// leasedRuns sorts entries, and merges the neighbors that have had as many deliveries.
func leasedRuns(entries []*entry) (runs []core.LeasedRun) {
	slices.SortFunc(entries, byOffset)
	for _, e := range entries {
		last := len(runs) - 1
		if last >= 0 && runs[last].To == e.offset && runs[last].Deliveries == int(e.Deliveries) {
			runs[last].To++
		} else {
			runs = append(runs, core.LeasedRun{From: e.offset, To: e.offset + 1, Deliveries: int(e.Deliveries)})
		}
	}
	return runs
}

// dueAfter returns when a delay ends.
func (q *Queue) dueAfter(delay time.Duration) int64 {
	if delay <= 0 {
		return q.m.now
	}
	return q.deadline(delay)
}

// deadline rounds up, so that no lease is shorter than it was granted.
func (q *Queue) deadline(lease time.Duration) int64 {
	return q.m.now + 1 + cmp.Or(lease, time.Duration(q.Definition.Lease)).Milliseconds()
}

// storedDeadline returns the end of the period in which an extended lease ends.
func storedDeadline(due int64, lease time.Duration) int64 {
	period := min(lease, maxLeasePeriod).Milliseconds()
	return due - due%period + period
}

// Ref identifies a delivery.
type Ref struct {
	Offset topology.Offset `json:"offset"`
	Lease  uint64          `json:"lease"`
}

// current returns the entry of a delivery until its record is leased again, held or dead (Q2).
func (q *Queue) current(r Ref) *entry {
	if e := q.find(r.Offset); e != nil && e.Lease == r.Lease && r.Lease != 0 && e.State != held && e.State != dead {
		return e
	}
	return nil
}

// Settle applies s to each delivery, and returns the indexes of those that are lost.
func (q *Queue) Settle(refs []Ref, s core.Settlement) (lost []int) {
	for i, r := range refs {
		if !extends(s.Verdict) {
			q.confirmStop(r)
		}
		e := q.current(r)
		other := q.entries.active[r.Offset] // current has unparked it
		isSettled := other == nil && r.Offset < q.next || other != nil && other.State == seeking
		switch {
		case extends(s.Verdict) && (e == nil || e.Nacked):
			lost = append(lost, i)
		case e != nil:
			q.apply(e, s)
		case isSettled && q.outcomes.isCanceled(r.Offset):
			lost = append(lost, i)
		case isSettled && s.Verdict == core.VerdictAck && q.wasReplaced(r.Offset):
			lost = append(lost, i)
		case isSettled && (s.Verdict != core.VerdictAck || !q.outcomes.hasDied(r.Offset)):
		case s.Verdict != core.VerdictAck && other != nil && other.State == dead && other.Lease == r.Lease: // a repeat
		default:
			lost = append(lost, i)
		}
	}
	q.replaceOutdated()
	q.commit()
	return lost
}

func extends(v core.Verdict) bool { return v == core.VerdictExtend || v == core.VerdictReserve }

// StageAcks acknowledges deliveries, and leaves it to the queue's next record to store that. The caller
// must then pass the same refs to Settle.
func (q *Queue) StageAcks(refs []Ref) {
	for _, r := range refs {
		if e := q.current(r); e != nil {
			q.apply(e, core.Settlement{Verdict: core.VerdictAck})
		}
	}
	q.publish()
}

// StageRuns applies all runs if holder has all of their leases, and otherwise none. With close, it
// then expires the holder's other leases. The queue's next record stores that; see StoreStaged.
func (q *Queue) StageRuns(holder core.LeaseHolder, runs []core.SettledRun, close bool) (ok bool) {
	if ok = q.holdsAll(holder, runs); ok {
		for _, r := range runs {
			for offset := r.From; offset < r.To; offset++ {
				e := q.entries.active[offset]
				q.apply(e, r.Settlement)
				if close {
					q.delayAfterClose(e)
				}
			}
		}
	}
	if close {
		own := slices.DeleteFunc(slices.Clone(q.m.timers), func(e *entry) bool { return e.queue != q || e.State != leased || e.Lease != holder.ID })
		slices.SortFunc(own, byOffset)
		for _, e := range own {
			q.expire(e)
			q.delayAfterClose(e)
		}
	}
	q.publish()
	return ok
}

// StoreStaged writes the changes that no record has included yet.
func (q *Queue) StoreStaged() { q.flush() }

// delayAfterClose keeps members that stop together from using up a record's deliveries (Q5). Each would
// pass it to the waiting fetch of the next, whose application never sees it.
func (q *Queue) delayAfterClose(e *entry) {
	atRisk := e.Deliveries > 1 || q.hasLeftAtMost(e, 2)
	if e.State == ready && atRisk {
		q.readyAfter(e, e.fields, closeDelay)
	}
}

func (q *Queue) holdsAll(holder core.LeaseHolder, runs []core.SettledRun) bool {
	for i, r := range runs {
		if i > 0 && r.From < runs[i-1].To || holder.Session && r.Verdict == core.VerdictExtend && q.KafkaConfigs[core.ShareRenewConfig] == "false" {
			return false
		}
		for offset := r.From; offset < r.To; offset++ {
			if e := q.current(Ref{offset, holder.ID}); e == nil || e.Nacked || holder.Session && e.State != leased {
				return false
			}
		}
	}
	return true
}

func (d *Definition) hasLeftAtMost(e *entry, deliveries int) bool {
	return d.MaxDeliveries > 0 && d.MaxDeliveries-int(e.Deliveries) <= deliveries
}

// Hold reserves all deliveries for a transaction, or none if one is lost (Q9). They neither expire nor
// take a verdict until Resolve.
func (q *Queue) Hold(id string, refs []Ref) bool {
	if slices.ContainsFunc(refs, func(r Ref) bool { e := q.current(r); return e == nil || e.Nacked }) {
		q.publish()
		return false
	}
	for _, r := range refs {
		if e := q.current(r); e != nil { // nil for a repeated receipt
			q.hold(e, id)
		}
	}
	q.commit()
	return true
}

// Resolve acknowledges or releases the records of a hold, if it still exists.
func (q *Queue) Resolve(id string, commit bool) {
	for _, e := range q.entries.holds[id] {
		if commit {
			q.apply(e, core.Settlement{Verdict: core.VerdictAck})
		} else {
			e.Lease = 0 // or a retry could hold it again, and a late release would undo that
			q.release(e, 0, "")
		}
	}
	delete(q.entries.holds, id)
	q.commit()
}

// Holds returns the ids of the holds, sorted.
func (t *jobTable) Holds() []string { return slices.Sorted(maps.Keys(t.entries.holds)) }
