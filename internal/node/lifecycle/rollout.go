package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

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

// Rollout keeps a rolling restart from taking down two replicas of a range at once.
type Rollout struct {
	Members     *Membership
	Statuses    func(context.Context) []topology.BrokerStatus // of this broker and the peers that respond
	IsUp        func(topology.Ordinal) bool                   // whether a broker is connected to this one
	Started     time.Time
	StopTimeout time.Duration   // shutdown-quorum-timeout
	Stopping    *atomic.Bool    // makes readiness fail, which peers see in this broker's status
	Abort       <-chan struct{} // closed when a component that replication needs has stopped
	Logger      zerolog.Logger

	caughtUp      atomic.Bool // at some point since the start
	stopRequested atomic.Bool
	heldAt        atomic.Int64 // time after Started at which another broker last could, or might, take the traffic
}

// StopRequested reports whether AwaitSafeStop has been called.
func (g *Rollout) StopRequested() bool { return g.stopRequested.Load() }

// NotStopping is a readiness check that fails once the shutdown has begun.
func (g *Rollout) NotStopping() error {
	if g.Stopping.Load() {
		return topology.ErrShuttingDown
	}
	return nil
}

func (g *Rollout) observe(ctx context.Context) *upkeep.Rollout {
	ctx, cancel := context.WithTimeout(ctx, rolloutStatusTimeout)
	defer cancel()
	return upkeep.NewRollout(g.Members.Size(), g.Statuses(ctx))
}

// CheckCaughtUp is the readiness check that paces a rolling restart. It must not leave a load
// balancer without endpoints, or keep a rollout from reaching a broken broker, so it passes for good
// once the broker has caught up.
//
// It also passes while it is known that no other broker could take the traffic. That must have lasted
// for a while, because no broker counts as caught up during a change of leaders.
func (g *Rollout) CheckCaughtUp(ctx context.Context) error {
	if g.caughtUp.Load() {
		return nil
	}
	state := g.observe(ctx)
	behind := state.CaughtUp(g.Members.Self())
	if behind == nil {
		g.caughtUp.Store(true)
		return nil
	}
	uptime := time.Since(g.Started)
	unknown := state.CheckKnown(g.IsUp)
	if unknown != nil || state.AnyCaughtUp() {
		g.heldAt.Store(int64(uptime))
	}
	switch {
	case unknown != nil:
		return fmt.Errorf("%w; %w", behind, unknown)
	case uptime-time.Duration(g.heldAt.Load()) < peerConnectGrace:
		return behind
	}
	return nil
}

// AwaitSafeStop postpones a shutdown, for at most shutdown-quorum-timeout, until the other replicas
// can do without this broker. It returns true at once if the broker is removed, because it then drains.
//
// The wait is part of SIGTERM handling, not a preStop hook, so that it works under any supervisor.
func (g *Rollout) AwaitSafeStop(ctx context.Context) (removed bool) {
	return g.await(ctx, g.StopTimeout, func(state *upkeep.Rollout) error {
		return state.SafeToStop(g.Members.Self())
	})
}

// awaitAllRanges is AwaitSafeStop for a broker that may hold the history of any range. It trusts no
// state before settled, waits for up to the longer of timeout and shutdown-quorum-timeout, and calls
// onCheck throughout.
func (g *Rollout) awaitAllRanges(ctx context.Context, settled time.Time, timeout time.Duration, onCheck func()) (removed bool) {
	return g.await(ctx, max(timeout, g.StopTimeout), func(state *upkeep.Rollout) error {
		onCheck()
		if time.Now().Before(settled) {
			return errors.New("ranges are returning to the brokers that are listed again")
		}
		return state.SafeToLose(g.Members.Self())
	})
}

// await waits until check passes, and this broker has claimed the stop.
func (g *Rollout) await(ctx context.Context, timeout time.Duration, check func(*upkeep.Rollout) error) (removed bool) {
	g.stopRequested.Store(true)
	if g.StopTimeout == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var logged time.Time
	for sawStaying := time.Now(); !g.Members.IsRemoved(); {
		state := g.observe(ctx)
		blocker := check(state)
		if blocker == nil {
			if blocker = g.claimStop(ctx, check); blocker == nil {
				return false
			}
		}
		if !state.AllStopping() {
			sawStaying = time.Now()
		} else if time.Since(sawStaying) >= fullShutdownGrace {
			g.Logger.Info().Msg("all reachable brokers are stopping; not waiting for quorum")
			return false
		}
		if time.Since(logged) >= stopLogInterval {
			logged = time.Now()
			g.Logger.Warn().AnErr("reason", blocker).Msg("postponing shutdown until the other replicas have caught up")
		}
		select {
		case <-time.After(stopCheckInterval + rand.N(stopCheckInterval)):
		case <-g.Abort:
			return false
		case <-ctx.Done():
			g.Logger.Error().AnErr("reason", blocker).Msg("shutdown-quorum-timeout expired; ranges may lose quorum")
			return false
		}
	}
	return true
}

// claimStop marks this broker unready and then checks its peers again. Of two brokers that do so
// concurrently, at least one sees the other's mark and backs off, so they never both stop.
func (g *Rollout) claimStop(ctx context.Context, check func(*upkeep.Rollout) error) error {
	g.Stopping.Store(true)
	err := check(g.observe(ctx))
	g.Stopping.Store(err == nil)
	return err
}
