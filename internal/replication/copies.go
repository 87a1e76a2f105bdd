package replication

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A topic may require more copies than a majority before a record is acknowledged (P15). That does
// not change when a record is committed. The write path only observes the leader's state.
func (ld *leader) responsive(g *generation, now time.Time) int {
	n := 1
	for _, f := range g.lead.followers {
		stalled := f.inflight.n > 0 && now.Sub(f.inflight.first().sent) > ld.cfg.FailureTimeout
		if ld.keepsUp(f, now) && !f.full && !stalled {
			n++
		}
	}
	return n
}

// copies returns how many replicas are known to have the span of g in a log up to end.
func (g *generation) copies(log topology.LogID, end topology.Offset) (n int) {
	l := g.logs[log]
	if l == nil {
		if e, ok := topology.FindEnd(g.idle, log); ok && e.End >= end {
			return 1 + len(g.lead.followers) // P10
		}
		return 0
	}
	if l.durable >= end {
		n++
	}
	for _, p := range l.progress {
		if p.acked >= end {
			n++
		}
	}
	return n
}

// Copies returns how many replicas are known to have the records below end that this broker
// appended to log in gen. It is 0 unless this broker leads gen.
func (c *Core) Copies(gen topology.GenerationID, log topology.LogID, end topology.Offset) int {
	if g := c.gens.byID[gen]; g != nil && g.role == roleLeader {
		return g.copies(log, end)
	}
	return 0
}

// Responsive returns how many replicas of gen keep up with this broker, its leader, counting itself.
// It reports false if this broker does not lead gen.
func (r *Runner) Responsive(gen topology.GenerationID) (int, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.core.gens.byID[gen]
	if g == nil || g.role != roleLeader || g.sealed {
		return 0, false
	}
	return r.core.leader.responsive(g, r.cfg.Now()), true
}

// AwaitCopies reports whether need replicas store the records below end that this broker appended to
// log in gen. It gives up a failure timeout after since, or once too few replicas keep up.
func (r *Runner) AwaitCopies(ctx context.Context, gen topology.GenerationID, log topology.LogID, end topology.Offset, need int, since time.Time) bool {
	for pause := 50 * time.Microsecond; ; pause = min(pause+pause/2, 10*time.Millisecond) {
		r.mu.Lock()
		g := r.core.gens.byID[gen]
		stored := r.core.Copies(gen, log, end) >= need
		possible := g != nil && g.role == roleLeader && r.core.leader.responsive(g, r.cfg.Now()) >= need
		deferred := g.defers()
		r.mu.Unlock()
		if stored || !possible || time.Since(since) > r.core.cfg.FailureTimeout {
			return stored
		}
		if deferred {
			r.step(Overdue{Gen: gen})
		}
		if !wait.Sleep(ctx, pause) {
			return false
		}
	}
}
