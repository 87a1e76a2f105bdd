package replication

import (
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// Begin is where the stretch of a log begins in the open generation of its range that this broker leads; false when it
// leads none. It takes no lock.
func (r *Runner) Begin(log topology.LogID, layout topology.Layout) (topology.Offset, bool) {
	e, ok := r.Inherited(log, layout)
	return e.End, ok
}

// Inherited returns the decided start and end of log at the beginning of the generation that this
// broker leads, or false if it leads none. The local store may not have reached either.
func (r *Runner) Inherited(log topology.LogID, layout topology.Layout) (topology.LogEnd, bool) {
	at := topology.LogEnd{Log: log, Layout: layout}.Token()
	for _, v := range *r.views.Load() {
		if !v.of.Contains(at) {
			continue
		}
		i, ok := slices.BinarySearchFunc(v.begins, log, func(e topology.LogEnd, l topology.LogID) int { return topology.CompareLogs(e.Log, l) })
		if !ok {
			return topology.LogEnd{}, true
		}
		return v.begins[i], true
	}
	return topology.LogEnd{}, false
}
