package ledger

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Floors returns each queue's own Floor, by name.
func (m *Machine) Floors(now time.Time) map[string]topology.Offset {
	floors := map[string]topology.Offset{}
	for _, q := range m.Queues(now) {
		floors[q.Name] = q.floor()
	}
	return floors
}
