package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// StartRequest asks a replica of a generation to advance a log's start to a committed offset (P9).
type StartRequest struct {
	Gen   topology.GenerationID `json:"generation"`
	Log   topology.LogID        `json:"log"`
	Start topology.Offset       `json:"start"`
}

// CheckStart returns an error unless this replica may store and confirm the requested start.
func (c *Core) CheckStart(req StartRequest) error {
	g := c.gens.byID[req.Gen]
	if g == nil || g.sealed || g.role == roleNone {
		return topology.ErrGenerationClosed
	}
	if l := g.activate(req.Log); l == nil || l.stale || l.durable < req.Start {
		return fmt.Errorf("%w: the replica has not reached offset %d", topology.ErrUnavailable, req.Start)
	}
	return nil
}

// startMoved records a log start that the local store has made durable (P9).
func (c *Core) startMoved(ev StartMoved) {
	for _, g := range c.gens.sorted {
		if l := g.activate(ev.Log); l != nil && ev.Start > l.start {
			l.start = ev.Start
			if g.role == roleLeader {
				l.markChanged()
			}
		}
	}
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

func (r *Runner) moveStarts(ctx context.Context) {
	r.mu.Lock()
	moving := r.moving
	r.moving = map[topology.LogID]Mark{}
	r.mu.Unlock()
	for _, m := range moving {
		if ctx.Err() != nil {
			return // the leader sends them again
		}
		r.local.setStart(m)
	}
}

// watchStarts reports to the Core where retention has moved the starts of the logs led here (P9).
func (r *Runner) watchStarts(ctx context.Context) {
	var seen uint64
	var views *[]view
	for wait.Sleep(ctx, time.Second) {
		// After a generation change, the store may be ahead of the decided starts.
		moves, current := r.cfg.Store.StartMoves(), r.led.Load()
		if moves == seen && (moves == 0 || current == views) {
			continue
		}
		seen, views = moves, current
		for _, log := range r.ledLogs() {
			if start := r.cfg.Store.Info(log.Log).Start; start > log.Start {
				r.step(StartMoved{Log: log.Log, Start: start})
			}
		}
	}
}

// ledLogs lists the logs that this broker leads, with the starts that the Core knows.
func (r *Runner) ledLogs() []topology.LogEnd {
	r.mu.Lock()
	defer r.mu.Unlock()
	var logs []topology.LogEnd
	for _, g := range r.core.gens.sorted {
		if g.role == roleLeader && !g.sealed {
			logs = append(logs, withEnds(g.idle, g.activeEnds())...)
		}
	}
	return logs
}
