package ledger

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Floors returns the own Floor of each queue that retention waits for, by name.
func (m *Machine) Floors(now time.Time, topic topology.TopicConfig) map[string]topology.Offset {
	floors := map[string]topology.Offset{}
	for _, q := range m.awaited(now, topic) {
		floors[q.Name] = q.floor()
	}
	return floors
}

// keySearch reads ahead of the scan, which a backlog of jobs without keys can keep from the boundary.
// It is not stored.
type keySearch struct {
	to      topology.Offset // no job from next up to here has a place
	stopped bool            // the job at to may have one
}

// keyFloor returns the first unsettled job that has a place in a key's order. Other partitions wait for
// it after a growth (T9). A job without a key has no place, nor has one that was retried after its end.
func (q *Queue) keyFloor() topology.Offset {
	floor := min(max(q.next, q.keySearch.to), q.entries.parked.firstKeyed())
	for _, e := range q.entries.active {
		if e.orderKey() != 0 {
			floor = min(floor, e.floor())
		}
	}
	return floor
}

// DurableKeyFloor returns a key floor that no failover can lower. It does not wait for settlements that
// are still being stored, so only a later call includes them.
func (q *Queue) DurableKeyFloor() topology.Offset {
	q.StoreReplacements()
	floor := q.keyFloor()
	journal.Hold(q.m.log, func(stored topology.Offset, _ error) { q.durableKeyFloor = stored })(floor, nil)
	return min(floor, q.durableKeyFloor)
}

// PlanKeySearch returns what SearchKeys needs next to raise the key floor toward end.
func (q *Queue) PlanKeySearch(end topology.Offset) Stretch {
	from := max(q.next, q.keySearch.to)
	isStopped := q.keySearch.stopped && from == q.keySearch.to && !q.outcomes.isCanceled(from)
	if isStopped || q.keyFloor() < from {
		return Stretch{}
	}
	return Stretch{Definition: q.Definition, From: from, To: end, Room: MaxPage}
}

// SearchKeys passes over the jobs of p that have no place, unless the queue has moved since the plan.
func (q *Queue) SearchKeys(p *Page) {
	if p.Reset != q.Reset || p.From != max(q.next, q.keySearch.to) {
		return
	}
	q.keySearch = keySearch{to: p.To}
	for _, r := range p.Records {
		if r.Key != 0 && !q.outcomes.isCanceled(r.Offset) {
			q.keySearch = keySearch{to: r.Offset, stopped: true}
			return
		}
	}
}

// DescribeKeyOrder completes the Status of a queue whose scan must stop at limit.
func (q *Queue) DescribeKeyOrder(s *topology.QueuePartition, limit topology.Offset) {
	s.KeyStart = q.keyFloor()
	s.Next = q.next
	if limit < s.End {
		entries, _, _ := q.entries.tally(q.m.now)
		withoutEntry := int64(len(q.chains.seeking)) + int64(max(0, limit-q.next))
		s.Runnable = max(s.Leased, min(s.Runnable, entries.runnable+withoutEntry))
	}
}
