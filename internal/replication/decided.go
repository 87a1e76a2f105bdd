package replication

import "github.com/skeinmq/skein/internal/topology"

// Decided returns the bounds that the latest decisions gave the logs that this broker replicates.
// The store may lack their records, or the logs altogether.
func (r *Runner) Decided() map[topology.LogID]topology.OffsetSpan {
	var tables [][]topology.LogEnd // immutable
	r.mu.Lock()
	for _, g := range r.core.order {
		if g.role != roleNone {
			tables = append(tables, g.begins)
		}
	}
	r.mu.Unlock()
	bounds := map[topology.LogID]topology.OffsetSpan{}
	for _, table := range tables {
		for _, e := range table {
			if e.End > bounds[e.Log].To {
				bounds[e.Log] = topology.OffsetSpan{From: e.Start, To: e.End}
			}
		}
	}
	return bounds
}

// DecidedEnd is Decided for one log. It returns false if this broker does not replicate the log.
func (r *Runner) DecidedEnd(log topology.LogID, layout topology.Layout) (topology.LogEnd, bool) {
	at := topology.LogEnd{Log: log, Layout: layout}.Token()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.core.order {
		if g.role != roleNone && g.g.Range.Contains(at) {
			e, _ := topology.FindEnd(g.begins, log)
			return e, true
		}
	}
	return topology.LogEnd{}, false
}
