package ledger

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// sharedExpiries is how often a share consumer gets a record whose leases expire along with others, at most.
const sharedExpiries = 3

// Plan is what a queue can deliver now, and what it must read to deliver more.
type Plan struct {
	*Definition
	Ready   []topology.Offset // in the order of their turns; a driver that takes fewer takes the first
	Alone   bool              // Ready is one record, which must not share a response (Q5)
	Turn    time.Duration     // of that record, if it is a suspect (crashes.go)
	Limit   string            // the limit that was reached, if any
	Overdue bool              // further entries are due, but still parked

	// Examine takes up to Room records from Next on. Short of them are needed to fill the response, or
	// for fresh jobs to get their turns.
	Next        topology.Offset
	Room, Short int
	// ReadsAhead means that the records from Next on may replace those of Ready, so they come first (Q17).
	ReadsAhead bool
	// Rescan, unless it is negative, is where Reexamine must look for the next records of some keys.
	Rescan topology.Offset

	withSuspects []topology.Offset
}

// IgnoreSuspects fills the response for a receiver whose jobs ordinarily fail by timing out.
func (p *Plan) IgnoreSuspects() {
	p.Ready = p.withSuspects
	p.Alone = false
	p.Turn = 0
}

// Plan plans a response of up to want records.
func (q *Queue) Plan(want int) Plan {
	isAsked := want > 0
	want = min(want, q.MaxLeased-q.entries.running)
	delivers := want > 0 && !q.Paused
	if delivers {
		q.unparkDue(want)
	}
	if isAsked && len(q.contested) > 0 {
		q.replaceOutdated()
		q.publish()
	}
	p := Plan{Definition: q.Definition, Next: q.next, Rescan: q.chains.rescanFrom(), Overdue: q.entries.parked.nextDue() <= q.m.now}
	p.Room, p.Limit = q.capacity.room()
	if q.entries.running >= q.MaxLeased {
		p.Limit = LimitLeased
	}
	p.ReadsAhead = isAsked && p.Room > 0 && q.capacity.looksForSuccessors()
	if p.ReadsAhead {
		p.Short = MaxPage // even if the queue delivers nothing now, so that no replaced job counts as backlog
	}
	if !delivers {
		return p
	}

	p.Short = q.capacity.shortage(want)
	picked := q.entries.turns.pick(want)
	p.Ready = make([]topology.Offset, len(picked))
	for i, e := range picked {
		p.Ready[i] = e.offset
	}
	p.withSuspects = p.Ready
	switch i := slices.IndexFunc(picked, q.goesAlone); {
	case i == 0:
		p.Ready = p.Ready[:1]
		p.Alone = true
		p.Turn = time.Duration(picked[0].Turn) * time.Millisecond
	case i > 0:
		p.Ready = p.Ready[:i]
	}
	return p
}

// lineOf returns the line in which a ready entry waits. Kafka redelivers the lowest offset first, so a
// job that comes back from a share consumer stands among the fresh ones. Pushes have sessions too.
func (d *Definition) lineOf(e *entry) kind {
	if e.Session != 0 && d.Push == "" {
		return fresh
	}
	return e.kind()
}

// goesAlone reports whether a job must not share a response, because it could use up the deliveries of
// its neighbors (Q5).
func (d *Definition) goesAlone(e *entry) bool {
	if e.Session == 0 {
		return e.isSuspect()
	}
	// Kafka clients prefetch batches, which expire or are released as a whole.
	if e.Expired {
		return e.Deliveries >= sharedExpiries || d.hasLeftAtMost(e, 2)
	}
	return e.Deliveries > 1 && d.hasLeftAtMost(e, 1)
}
