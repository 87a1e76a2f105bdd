package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// A lease does not prove that a leader has every acknowledged write, because its successor accepts
// writes before the lease expires (P8). A report of absence therefore needs a confirmation (P12):
//
//  1. The leader sends a heartbeat, unless it has sent one since the request arrived.
//  2. It waits until a majority has responded to a message that was sent after that arrival.
//
// Sealed replicas do not respond, and a successor needs a sealed majority. No successor can thus
// have acknowledged a write before the request arrived.

// Probe asks the leader of Gen to send a heartbeat to the followers that have had none since Since.
type Probe struct {
	Gen   topology.GenerationID
	Since time.Time
}

func (Probe) event() {}

func (c *Core) probe(ev Probe) {
	g := c.gens[ev.Gen]
	if g == nil || g.role != roleLeader || g.sealed {
		return
	}
	for _, f := range g.followers {
		if f.synced && f.beat.Before(ev.Since) {
			c.heartbeat(f)
		}
	}
	c.settleChanged(g)
	c.lease(g)
}

// confirmedSince reports whether a majority has responded to a message sent at or after since.
func (l *Lease) confirmedSince(since time.Time, length time.Duration) bool {
	return l.contact.Load() >= since.Add(length).UnixNano()
}

var errUnconfirmed = fmt.Errorf("%w: no quorum has confirmed that this broker leads the range", topology.ErrUnavailable)

// Confirm returns nil if this broker leads the range that contains start, and no successor had been
// elected at the given time. It waits until at most one lease after that time. All errors match
// topology.ErrUnavailable.
//
// Only the generation that this broker leads at the time of the call can confirm. If the broker
// loses the range and regains it, the caller's state may lack the writes of the leader in between.
func (r *Runner) Confirm(ctx context.Context, start token.Token, since time.Time) error {
	age := time.Since(since)
	since = r.cfg.Now().Add(-age)
	length := r.core.cfg.Lease // constant
	var first *view
	for pause := 200 * time.Microsecond; ; pause = min(2*pause, 20*time.Millisecond) {
		views := *r.views.Load()
		i := slices.IndexFunc(views, func(v view) bool { return v.of.Contains(start) })
		if i < 0 {
			return errUnconfirmed
		}
		v := &views[i]
		if first = cmp.Or(first, v); v.id != first.id {
			return errUnconfirmed
		}
		if !v.lease.confirmedSince(since, length) {
			r.step(Probe{Gen: v.id, Since: since})
		}
		if v.lease.confirmedSince(since, length) {
			return nil
		}
		if r.cfg.Now().Sub(since) > length || !wait.Sleep(ctx, pause) {
			return errUnconfirmed
		}
	}
}
