package node

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
)

const (
	rolloutStatusTimeout = time.Second
	stopCheckInterval    = 250 * time.Millisecond
	stopLogInterval      = 5 * time.Second

	// A broker that reaches no peer may only be connecting. It waits this long before concluding
	// that no broker has caught up, or that all brokers are stopping.
	peerConnectGrace  = 10 * time.Second
	fullShutdownGrace = 3 * time.Second
)

// rolloutGate keeps a rolling restart from taking down two replicas of a range at once.
type rolloutGate struct {
	n           *node
	localStatus func() topology.BrokerStatus

	caughtUp      atomic.Bool // at some point since the start
	stopRequested atomic.Bool
}

func (g *rolloutGate) observe(ctx context.Context) *upkeep.Rollout {
	ctx, cancel := context.WithTimeout(ctx, rolloutStatusTimeout)
	defer cancel()
	return upkeep.NewRollout(g.n.members.size(), append(cluster{g.n}.peerStatuses(ctx), g.localStatus()))
}

// checkCaughtUp is the readiness check that paces a rolling restart. It must not leave a load
// balancer without endpoints, so it passes for good once the broker has caught up, and also
// passes while no other broker could take the traffic.
func (g *rolloutGate) checkCaughtUp(ctx context.Context) error {
	if g.caughtUp.Load() {
		return nil
	}
	state := g.observe(ctx)
	err := state.CaughtUp(g.n.members.Self())
	if err == nil {
		g.caughtUp.Store(true)
	} else if time.Since(g.n.started) >= peerConnectGrace && !state.AnyCaughtUp() {
		return nil
	}
	return err
}

// awaitSafeStop postpones a shutdown, for at most shutdown-quorum-timeout, until the other replicas
// can do without this broker. A decommissioning broker does not wait here, because it drains.
//
// The wait is part of SIGTERM handling, not a preStop hook, so that it works under any supervisor.
func (g *rolloutGate) awaitSafeStop(ctx context.Context) {
	n := g.n
	g.stopRequested.Store(true)
	if n.cfg.ShutdownQuorumTimeout == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ShutdownQuorumTimeout)
	defer cancel()
	var logged time.Time
	for sawStaying := time.Now(); !n.members.isRemoved(); {
		state := g.observe(ctx)
		blocker := state.SafeToStop(n.members.Self())
		if blocker == nil {
			if blocker = g.claimStop(ctx); blocker == nil {
				return
			}
		}
		if !state.AllStopping() {
			sawStaying = time.Now()
		} else if time.Since(sawStaying) >= fullShutdownGrace {
			n.log.Info().Msg("all reachable brokers are stopping; not waiting for quorum")
			return
		}
		if time.Since(logged) >= stopLogInterval {
			logged = time.Now()
			n.log.Warn().AnErr("reason", blocker).Msg("postponing shutdown until the other replicas have caught up")
		}
		select {
		case <-time.After(stopCheckInterval + rand.N(stopCheckInterval)):
		case <-n.broken:
			return
		case <-ctx.Done():
			n.log.Error().AnErr("reason", blocker).Msg("shutdown-quorum-timeout expired; ranges may lose quorum")
			return
		}
	}
}

// claimStop marks this broker unready and then checks its peers again. Of two brokers that do so
// concurrently, at least one sees the other's mark and backs off, so they never both stop.
func (g *rolloutGate) claimStop(ctx context.Context) error {
	g.n.stopping.Store(true)
	err := g.observe(ctx).SafeToStop(g.n.members.Self())
	g.n.stopping.Store(err == nil)
	return err
}
