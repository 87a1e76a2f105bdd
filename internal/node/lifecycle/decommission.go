package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
)

// Decommissioner keeps a removed broker running until other brokers have replaced it (O10).
type Decommissioner struct {
	Settings     *conf.Settings
	Logger       zerolog.Logger
	Members      *Membership
	Disk         uuid.UUID
	HasRecords   func() bool                                   // of any generation
	PeerStatuses func(context.Context) []topology.BrokerStatus // of the peers that respond
	Abort        <-chan struct{}                               // closed when a component that draining needs has stopped
	IsUp         func(topology.Ordinal) bool                   // whether a broker is connected to this one
	Deadline     *StopDeadline

	blockers   atomic.Pointer[string] // why it has not finished
	err        error                  // set before the listeners close if it timed out
	canceledAt time.Time              // when the broker was last listed again during a drain
}

// Err returns an error if draining timed out. Call it after AwaitShutdownDelay has returned.
func (d *Decommissioner) Err() error { return d.err }

// wasEverReplica distinguishes a removed broker from a new one that the cluster has yet to list.
func (d *Decommissioner) wasEverReplica() bool {
	return d.HasRecords() || slices.ContainsFunc(d.Members.Owner.Generations(), func(g topology.Generation) bool {
		r, ok := g.Replica(d.Members.Self())
		return ok && r.Disk == d.Disk
	})
}

// NotLeaving is a readiness check.
func (d *Decommissioner) NotLeaving() error {
	if !d.Members.IsRemoved() {
		return nil
	}
	if why := d.blockers.Load(); why != nil && *why != "" {
		return errors.New(*why)
	}
	return errors.New("handing over to the remaining brokers")
}

// AwaitRemoval blocks until ctx ends or this broker has been removed and drained.
func (d *Decommissioner) AwaitRemoval(ctx context.Context) (left bool) {
	if d.Members.Dynamic == nil {
		<-ctx.Done()
		return false
	}
	logWaiting := sync.OnceFunc(func() {
		d.Logger.Warn().Int64("epoch", d.Members.Cluster().Epoch).Int64("clusterEpoch", d.Members.Owner.Self().Epoch).
			Msg("waiting to join: the cluster's broker list has a higher epoch and omits this broker; update it on the other brokers")
	})
	for {
		listChanged, ringChanged := d.Members.Dynamic.Changed(), d.Members.Owner.Changed()
		switch {
		case !d.Members.IsRemoved():
		case !d.Members.Dynamic.Beyond() && !d.wasEverReplica():
			logWaiting()
		case d.drain():
			return true
		}
		select {
		case <-listChanged:
		case <-ringChanged:
		case <-ctx.Done():
			return false
		}
	}
}

// These count from the moment at which a drain is canceled.
const (
	signalDelay = time.Minute // within which the stop signal of the removal may still arrive

	// rejoinTime lets ranges return to the brokers that are listed again. Until then they share no range,
	// so they would all stop at once, just as the ranges are given to them.
	rejoinTime = 10 * time.Second
)

// AwaitSafeStop postpones a shutdown until the cluster can do without this broker, however often it is
// removed and listed again meanwhile. left, and its result, say whether the broker has drained.
//
// Kubernetes cannot take back the deletion of a pod, so a broker must stop even if its drain is
// canceled. If the count then falls again before the next pod runs, no process is left to drain. Such a
// broker therefore stops only when every range, and not only its own, is complete without it.
func (d *Decommissioner) AwaitSafeStop(ctx context.Context, rollout *Rollout, left bool) bool {
	for {
		var removed bool
		if !left && time.Since(d.canceledAt) < signalDelay {
			removed = rollout.awaitAllRanges(ctx, d.canceledAt.Add(rejoinTime), d.Settings.DrainTimeout, d.extendDeadline)
		} else {
			removed = rollout.AwaitSafeStop(ctx)
		}
		if left || !removed {
			return left
		}
		left = d.drain()
		if left {
			return true
		}
	}
}

// extendDeadline keeps this broker running while a remaining broker may copy from it. Without one, as
// after an uninstall, the wait cannot end.
func (d *Decommissioner) extendDeadline() {
	for o := range topology.Ordinal(d.Members.Size()) {
		if o != d.Members.Self() && d.IsUp(o) {
			d.Deadline.Extend()
			return
		}
	}
}

// AwaitShutdownDelay waits for the shutdown delay or the end of ctx. A broker that learns of its
// removal during the delay drains first.
func (d *Decommissioner) AwaitShutdownDelay(ctx context.Context, left bool) {
	delayOver := time.After(d.Settings.ShutdownDelay)
	for {
		var listChanged, ringChanged <-chan struct{}
		if d.Members.Dynamic != nil && !left {
			listChanged, ringChanged = d.Members.Dynamic.Changed(), d.Members.Owner.Changed()
			left = d.Members.IsRemoved() && d.drain()
		}
		select {
		case <-delayOver:
			return
		case <-listChanged:
		case <-ringChanged:
		case <-ctx.Done():
			return
		}
	}
}

const (
	drainCheckInterval = 100 * time.Millisecond // between checks
	drainLogInterval   = 10 * time.Second       // between progress messages
)

// drain waits until other brokers have replaced this one (O10) and copied its data (P6). After the
// drain timeout it sets d.err and gives up. It returns false if the broker is listed again. It
// takes no context, because SIGTERM must not interrupt it.
func (d *Decommissioner) drain() bool {
	began := time.Now()
	d.Logger.Info().Dur("timeout", d.Settings.DrainTimeout).Msg("decommissioning started")
	for logged := began; ; {
		if !d.Members.IsRemoved() {
			d.Logger.Info().Msg("decommissioning canceled; the broker is listed again")
			d.canceledAt = time.Now()
			return false
		}
		d.extendDeadline()
		why := d.drainBlockers()
		d.blockers.Store(&why)
		switch now := time.Now(); {
		case why == "":
			d.Logger.Info().Dur("took", now.Sub(began)).Msg("broker has left the cluster; its data is fully replicated")
			if err := d.Members.Dynamic.Left(); err != nil {
				d.Logger.Error().Err(err).Msg("failed to persist decommission state; will recheck on restart")
			}
			return true
		case now.Sub(began) >= d.Settings.DrainTimeout:
			d.err = fmt.Errorf("decommissioning timed out after %s: %s; keep %s and restart the broker to resume", d.Settings.DrainTimeout, why, d.Settings.DataDir)
			return true
		case now.Sub(logged) >= drainLogInterval:
			logged = now
			d.Logger.Info().Str("waits", why).Msg("decommissioning in progress")
		}
		if wait.For(d.Abort, drainCheckInterval) {
			return true
		}
	}
}

// drainBlockers describes why this broker must keep running. It returns "" once it may exit.
func (d *Decommissioner) drainBlockers() string {
	if !d.Members.Owner.Released() {
		return "it is still a replica, or some brokers have not learned of its replacement"
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	size := d.Members.Size()
	state := upkeep.NewRollout(size, d.PeerStatuses(ctx))
	var blockers []string
	for o := range topology.Ordinal(size) {
		if err := state.CheckCopied(o); err != nil {
			blockers = append(blockers, err.Error())
		}
	}
	return strings.Join(blockers, "; ")
}
