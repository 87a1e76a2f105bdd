package replication

import (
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
		e, _ := topology.FindEnd(v.begins, log)
		return e, true
	}
	return topology.LogEnd{}, false
}
