package logview

import (
	"github.com/skeinmq/skein/internal/core/topology"
)

// skipsDamage is Led for deduplication, retention and searches by time. Repair takes several seconds to declare
// damaged records lost (P4). If no other broker can have them, those readers do not wait for that.
type skipsDamage struct{ Led }

// Lost also reports damage to the only copy of a log.
func (l skipsDamage) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	end, damaged := l.damagedAt(log, at)
	if damaged && l.src.Remote().HasOnlyCopy(log) {
		return end, true
	}
	return l.Led.Lost(log, at)
}

// damagedAt returns the end of the local copy's known damage at an offset.
func (l Led) damagedAt(log topology.LogID, at topology.Offset) (end topology.Offset, damaged bool) {
	for _, d := range l.Damaged(log) {
		if d.From <= at && at < d.To {
			return d.To, true
		}
	}
	return 0, false
}
