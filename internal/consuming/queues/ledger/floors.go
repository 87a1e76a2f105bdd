package ledger

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Floors returns each queue's own Floor, by name.
func (m *Machine) Floors(now time.Time) map[string]topology.Offset {
	floors := map[string]topology.Offset{}
	for _, q := range m.Queues(now) {
		floors[q.Name] = q.floor()
	}
	return floors
}

// DurableFloor returns an offset below which the queue has settled every record, even after a failover.
// It does not wait for settlements that are still being stored, so only a later call includes them.
func (q *Queue) DurableFloor() topology.Offset {
	floor := q.floor()
	journal.Hold(q.m.log, func(stored topology.Offset, _ error) { q.durableFloor = stored })(floor, nil)
	return min(floor, q.durableFloor)
}
