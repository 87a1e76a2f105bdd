package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// roomPause is how long a round waits before it looks again whether there is room for it.
const roomPause = time.Millisecond

// await has a round wait while the window of its generation is full, until ctx ends: as where the own disk is slower than those
// of the followers, which have done with rounds that it has yet to write. It returns no round if there was no room in time.
func (r *Runner) await(ctx context.Context, gen topology.GenerationID, round []*data.Append) []*data.Append {
	for !r.fits(gen, round) {
		r.step(Overdue{Gen: gen}) // deferred rounds occupy the window
		if wait.Sleep(ctx, roomPause) {
			continue
		}
		for _, a := range round {
			a.Err = fmt.Errorf("append to %s: %w: the replication window is full, waiting for a quorum or the local disk", a.Log, topology.ErrUnavailable)
		}
		return nil
	}
	return round
}

// fits tells whether the Core need not wait to say what becomes of a round: that it takes it, or why it never will. Without a
// majority there is no room to be waited for.
func (r *Runner) fits(gen topology.GenerationID, round []*data.Append) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.core
	g := c.gens[gen]
	if g == nil || g.sealed || g.stopped || g.held == 0 || c.crowded(g) {
		return true
	}
	bytes := g.held
	for _, a := range round {
		bytes += int64(len(a.Batch))
	}
	return bytes <= c.cfg.Window || c.alone(g) > c.cfg.Lease
}
