package replication

import (
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// Begin is where the stretch of a log begins in the open generation of its range that this broker leads; false when it
// leads none. It takes no lock.
func (r *Runner) Begin(log topology.LogID, layout topology.Layout) (topology.Offset, bool) {
	at := topology.LogEnd{Log: log, Layout: layout}.Token()
	for _, v := range *r.views.Load() {
		if !v.of.Contains(at) {
			continue
		}
		i, ok := slices.BinarySearchFunc(v.begins, log, func(e topology.LogEnd, l topology.LogID) int { return topology.CompareLogs(e.Log, l) })
		if !ok {
			return 0, true
		}
		return v.begins[i].End, true
	}
	return 0, false
}
