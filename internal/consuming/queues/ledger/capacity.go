package ledger

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// minEntries is how many entries of each kind a queue may have even when the memory is full.
	minEntries = 16
	// maxShare is how many entries returning jobs may take, and so may looking ahead for tenants.
	maxShare = topology.MaxQueueEntries * 2 / 5
)

// Limits that Plan and Status report.
const (
	LimitLeased  = "maxLeased"
	LimitEntries = "entries"
	LimitMemory  = "queue-memory"
)

// room returns how many records may be examined, and if that is none, the limit. Any of them may have to
// be parked.
func (q *Queue) room() (int, string) {
	n, limit := q.entryRoom()
	if n == 0 || !q.m.mayPark() {
		return n, limit
	}
	parkable := q.parkingRoom()
	if parkable == 0 {
		return 0, LimitMemory
	}
	return min(n, parkable), ""
}

// entryRoom returns how many entries may be added or unparked, and if that is none, the limit.
func (q *Queue) entryRoom() (int, string) {
	count := len(q.entries.active)
	guaranteed := minEntries - count
	if q.m.mayPark() { // which bounds the waiting and the returning ones
		count -= q.entries.waiting
		guaranteed += q.entries.waiting + q.entries.returned
	}
	pool := q.m.cfg.Memory
	n := min(topology.MaxQueueEntries-count, MaxPage)
	switch {
	case n <= 0:
		return 0, LimitEntries
	case q.bytes() < pool.Limit()/4 && pool.Allows(q.Creator, int64(n)*entryBytes):
		return n, ""
	case guaranteed > 0:
		return guaranteed, ""
	}
	return 0, LimitMemory
}

// hasSpareMemory reports whether the queue may keep what it can do without: successors, and waiting
// entries that are not parked.
func (q *Queue) hasSpareMemory() bool {
	pool := q.m.cfg.Memory
	return q.m.bytes < pool.Limit()/16 && pool.Used() < pool.Limit()/2
}

// checkRoom returns an error if the queue cannot add an entry.
func (q *Queue) checkRoom() error {
	if n, limit := q.room(); n == 0 {
		return fmt.Errorf("%w: the queue has too many unsettled records (%s)", topology.ErrBusy, limit)
	}
	return nil
}

// parkingRoom returns how many more entries the queue may have to park.
func (q *Queue) parkingRoom() int { return q.m.cfg.Parked.room(q.Definition, q.parkedShare) }

// returnRoom returns how many more returning jobs may be active. It is negative if too many are. The rest
// of the queue's capacity is left to fresh jobs.
func (q *Queue) returnRoom() int {
	pool := q.m.cfg.Memory
	share := minEntries
	if pool.Allows(q.Creator, MaxPage*entryBytes) {
		share = max(minEntries, min(maxShare, int(pool.Limit()/8/entryBytes)))
	}
	return share - q.entries.returned
}

// hasEnoughReturns reports whether further returning jobs should wait for their turn in parked blocks.
// With MaxPerKey, any of them may belong to a tenant whose turn is next.
func (q *Queue) hasEnoughReturns() bool {
	fillsResponse := q.MaxPerKey == 0 && q.entries.returnedReady >= MaxPage
	return fillsResponse || q.returnRoom() <= 0
}
