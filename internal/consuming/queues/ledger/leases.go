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

// unreadableDelay is how long an entry waits whose record is on its way from the archive.
const unreadableDelay = 500 * time.Millisecond

// suspectDeliveries is how often a record whose leases expire is delivered along with others, at most.
const suspectDeliveries = 3

// closeDelay outlasts the fetches that a Kafka client leaves waiting when it stops polling.
const closeDelay = time.Second

// Grant is the outcome of reading the records of a Plan.
type Grant struct {
	Reset   int64             // of the Plan's Definition
	Offsets []topology.Offset // to lease, ascending
	Holder  core.LeaseHolder
	Lease   time.Duration // 0 means the queue's

	Gone       []topology.Offset // permanently without a record (Q3)
	Unreadable []topology.Offset // for now
}

// Lease leases those offsets of g that are still ready (Q2).
func (q *Queue) Lease(g *Grant) (runs []core.LeasedRun) {
	if g.Reset != q.Reset || q.Paused {
		return nil
	}
	for _, offset := range g.Gone {
		if e := q.entries[offset]; e != nil && e.State == ready {
			q.lose(e)
			q.survey = survey{} // other records may be gone too
		}
	}
	for _, offset := range g.Unreadable {
		if e := q.entries[offset]; e != nil && e.State == ready {
			q.readyAfter(e, e.fields, unreadableDelay)
		}
	}
	worker := ""
	if q.m.cfg.Level() >= topology.Level6 {
		worker = g.Holder.Worker
	}
	for _, offset := range g.Offsets {
		e := q.entries[offset]
		if e == nil || e.State != ready {
			continue
		}
		f := e.fields
		f.State, f.Lease, f.Nacked, f.Session, f.Due = leased, g.Holder.ID, false, 0, q.deadline(g.Lease)
		f.Unstarted = false
		f.Worker = worker
		if f.Deliveries++; g.Holder.Session {
			f.Session = int32(q.m.cfg.Self) + 1
		}
		q.set(e, f)
		if n := len(runs) - 1; n >= 0 && runs[n].To == offset && runs[n].Deliveries == int(f.Deliveries) {
			runs[n].To++
		} else {
			runs = append(runs, core.LeasedRun{From: offset, To: offset + 1, Deliveries: int(f.Deliveries)})
		}
	}
	q.commit()
	return runs
}

// deadline rounds up, so that no lease is shorter than it was granted.
func (q *Queue) deadline(lease time.Duration) int64 {
	return q.m.now + 1 + cmp.Or(lease, time.Duration(q.Definition.Lease)).Milliseconds()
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
		e := q.current(r)
		other := q.entries[r.Offset] // current has unparked it
		isSettled := other == nil && r.Offset < q.next || other != nil && other.State == seeking
		switch {
		case extends(s.Verdict) && (e == nil || e.Nacked):
			lost = append(lost, i)
		case e != nil:
			q.apply(e, s)
		case isSettled && q.outcomes.isCanceled(r.Offset):
			lost = append(lost, i)
		case isSettled && (s.Verdict != core.VerdictAck || !q.hasDied(r.Offset)):
		case s.Verdict != core.VerdictAck && other != nil && other.State == dead && other.Lease == r.Lease: // a repeat
		default:
			lost = append(lost, i)
		}
	}
	q.commit()
	return lost
}

// hasDied reports whether a settled job is known to be dead.
func (q *Queue) hasDied(offset topology.Offset) bool {
	return q.outcomes.marks.at(offset).kind == markDead || slices.Contains(q.recentlyDead, offset)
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

// SettleRuns applies all runs if holder has all of their leases, and otherwise none. With close, it
// then expires the holder's other leases.
func (q *Queue) SettleRuns(holder core.LeaseHolder, runs []core.SettledRun, close bool) (ok bool) {
	if ok = q.holdsAll(holder, runs); ok {
		for _, r := range runs {
			for offset := r.From; offset < r.To; offset++ {
				e := q.entries[offset]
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
	q.commit()
	return ok
}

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

// apply carries out a verdict on a current delivery (Q5).
func (q *Queue) apply(e *entry, s core.Settlement) {
	f, retries := e.fields, q.Retries()
	var delay time.Duration
	if s.Delay != nil {
		delay = *s.Delay
	} else if s.Verdict == core.VerdictNack {
		delay = retries.Delay(int(f.Deliveries))
	}
	switch v := s.Verdict; {
	case v == core.VerdictAck:
		q.totals.Acked++
		q.settle(e)
	case v == core.VerdictDead:
		q.kill(e, s.Reason)
	case f.Nacked: // a repeat
	case extends(v):
		f.Unstarted = v == core.VerdictReserve
		f.State, f.Due = leased, q.deadline(delay)
		q.set(e, f)
	case v == core.VerdictRelease:
		q.release(e, delay, s.Reason)
	case v == core.VerdictExpire:
		q.giveBack(e)
	case q.hasLeftAtMost(e, 0):
		q.kill(e, s.Reason)
	default:
		f.Nacked, f.Reason = true, s.Reason
		f.Expired = false
		q.readyAfter(e, f, delay)
	}
}

func (q *Queue) hasLeftAtMost(e *entry, deliveries int) bool {
	return q.MaxDeliveries > 0 && q.MaxDeliveries-int(e.Deliveries) <= deliveries
}

// isSuspectAfterExpiry reports whether e is isolated if one of its leases has expired. A first expiry is
// no reason, since it hits all jobs of a worker that was killed.
func (q *Queue) isSuspectAfterExpiry(e *entry) bool {
	return e.Deliveries >= suspectDeliveries || q.hasLeftAtMost(e, 2)
}

func (q *Queue) expire(e *entry) {
	if f := e.fields; f.Unstarted {
		q.release(e, 0, "")
	} else if q.hasLeftAtMost(e, 0) {
		q.kill(e, reasonExpired)
	} else {
		f.Expired, f.Reason = true, reasonExpired
		q.readyAfter(e, f, 0)
	}
}

// giveBack ends a lease early. The delivery counts, but e does not become a suspect, because its worker is
// alive. A suspect that is ready again at once would keep all other jobs out of the responses.
func (q *Queue) giveBack(e *entry) {
	f := e.fields
	if f.Unstarted || q.hasLeftAtMost(e, 0) {
		q.expire(e)
		return
	}
	f.Expired = false
	f.Reason = reasonExpired
	q.readyAfter(e, f, 0)
}

// release ends a delivery without counting it. A reason means that it failed.
func (q *Queue) release(e *entry, delay time.Duration, reason string) {
	f := e.fields
	f.Nacked, f.Deliveries, f.Hold, f.Reason = true, f.Deliveries-1, "", cmp.Or(reason, f.Reason)
	if delay > 0 { // its worker has run it, and postpones it
		f.Expired = false
	}
	q.readyAfter(e, f, delay)
}

// readyAfter gives e the fields f, and makes it ready after a delay.
func (q *Queue) readyAfter(e *entry, f fields, delay time.Duration) {
	f.Unstarted = false
	if f.Nacked || delay > 0 { // after an expiry, the worker can still extend its lease
		f.Worker = ""
	}
	if f.State, f.Due = ready, 0; delay > 0 {
		f.State, f.Due = waiting, q.deadline(delay)
	}
	q.set(e, f)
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
			f := e.fields
			f.State, f.Hold, f.Due = held, id, 0
			q.set(e, f)
		}
	}
	q.commit()
	return true
}

// Resolve acknowledges or releases the records of a hold, if it still exists.
func (q *Queue) Resolve(id string, commit bool) {
	for _, e := range q.holds[id] {
		if commit {
			q.apply(e, core.Settlement{Verdict: core.VerdictAck})
		} else {
			e.Lease = 0 // or a retry could hold it again, and a late release would undo that
			q.release(e, 0, "")
		}
	}
	delete(q.holds, id)
	q.commit()
}

// Holds returns the ids of the holds, sorted.
func (q *Queue) Holds() []string { return slices.Sorted(maps.Keys(q.holds)) }
