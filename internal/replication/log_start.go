package replication

import (
	"fmt"

	"github.com/skeinmq/skein/internal/topology"
)

// StartRequest asks a replica of a generation to advance a log's start to a committed offset (P9).
type StartRequest struct {
	Gen   topology.GenerationID `json:"generation"`
	Log   topology.LogID        `json:"log"`
	Start topology.Offset       `json:"start"`
}

// CheckStart returns an error unless this replica may store and confirm the requested start.
func (c *Core) CheckStart(req StartRequest) error {
	g := c.gens[req.Gen]
	if g == nil || g.sealed || g.role == roleNone {
		return topology.ErrGenerationClosed
	}
	if l := c.activate(g, req.Log); l == nil || l.stale || l.durable < req.Start {
		return fmt.Errorf("%w: the replica has not reached offset %d", topology.ErrUnavailable, req.Start)
	}
	return nil
}

// StoreStart durably advances the start of a log. If it succeeds, every promise of this replica for
// the generation reports at least that start.
func (r *Runner) StoreStart(req StartRequest) error {
	check := func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.core.CheckStart(req)
	}
	if err := check(); err != nil {
		return err
	}
	if err := r.cfg.Store.SetStart(req.Log, req.Start); err != nil {
		return err
	}
	r.step(StartMoved{Log: req.Log, Start: req.Start})
	return check() // a promise made during the write lacks the start
}
