package node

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
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/ownership"
)

// decommissioner keeps a removed broker running until other brokers have replaced it (O10).
type decommissioner struct {
	cfg          *conf.Settings
	log          zerolog.Logger
	members      *membership
	disk         uuid.UUID
	store        *data.Store
	owner        *ownership.Runner
	peerStatuses func(context.Context) []topology.BrokerStatus
	abort        <-chan struct{} // closed when a component that draining needs has stopped

	blockers atomic.Pointer[string] // why it has not finished
	err      error                  // set before the listeners close if it timed out
}

// wasEverReplica distinguishes a removed broker from a new one that the cluster has yet to list.
func (d *decommissioner) wasEverReplica() bool {
	return d.store.HighestVersion() > 0 || slices.ContainsFunc(d.owner.Generations(), func(g topology.Generation) bool {
		r, ok := g.Replica(d.members.Self())
		return ok && r.Disk == d.disk
	})
}

// notLeaving is a readiness check.
func (d *decommissioner) notLeaving() error {
	if !d.members.isRemoved() {
		return nil
	}
	if why := d.blockers.Load(); why != nil && *why != "" {
		return errors.New(*why)
	}
	return errors.New("handing over to the remaining brokers")
}

// awaitRemoval blocks until ctx ends or this broker has been removed and drained.
func (d *decommissioner) awaitRemoval(ctx context.Context) (left bool) {
	if d.members.dynamic == nil {
		<-ctx.Done()
		return false
	}
	logWaiting := sync.OnceFunc(func() {
		d.log.Warn().Int64("epoch", d.members.Cluster().Epoch).Int64("clusterEpoch", d.owner.Self().Epoch).
			Msg("waiting to join: the cluster's broker list has a higher epoch and omits this broker; update it on the other brokers")
	})
	for {
		listChanged, ringChanged := d.members.dynamic.Changed(), d.owner.Changed()
		switch {
		case !d.members.isRemoved():
		case !d.members.dynamic.Beyond() && !d.wasEverReplica():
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

// awaitShutdownDelay waits for the shutdown delay or the end of ctx. A broker that learns of its
// removal during the delay drains first.
func (d *decommissioner) awaitShutdownDelay(ctx context.Context, left bool) {
	wait := time.NewTimer(d.cfg.ShutdownDelay)
	defer wait.Stop()
	for {
		var listChanged, ringChanged <-chan struct{}
		if d.members.dynamic != nil && !left {
			listChanged, ringChanged = d.members.dynamic.Changed(), d.owner.Changed()
			left = d.members.isRemoved() && d.drain()
		}
		select {
		case <-wait.C:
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
func (d *decommissioner) drain() bool {
	began := time.Now()
	d.log.Info().Dur("timeout", d.cfg.DrainTimeout).Msg("decommissioning started")
	tick := time.NewTicker(drainCheckInterval)
	defer tick.Stop()
	for logged := began; ; {
		if !d.members.isRemoved() {
			d.log.Info().Msg("decommissioning canceled; the broker is listed again")
			return false
		}
		why := d.drainBlockers()
		d.blockers.Store(&why)
		switch now := time.Now(); {
		case why == "":
			d.log.Info().Dur("took", now.Sub(began)).Msg("broker has left the cluster; its data is fully replicated")
			if err := d.members.dynamic.Left(); err != nil {
				d.log.Error().Err(err).Msg("failed to persist decommission state; will recheck on restart")
			}
			return true
		case now.Sub(began) >= d.cfg.DrainTimeout:
			d.err = fmt.Errorf("decommissioning timed out after %s: %s; keep %s and restart the broker to resume", d.cfg.DrainTimeout, why, d.cfg.DataDir)
			return true
		case now.Sub(logged) >= drainLogInterval:
			logged = now
			d.log.Info().Str("waits", why).Msg("decommissioning in progress")
		}
		select {
		case <-tick.C:
		case <-d.abort:
			return true
		}
	}
}

// drainBlockers describes why this broker must keep running. It returns "" once it may exit.
func (d *decommissioner) drainBlockers() string {
	if !d.owner.Released() {
		return "it is still a replica, or some brokers have not learned of its replacement"
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	reported := map[topology.Ordinal]topology.BrokerStatus{}
	for _, s := range d.peerStatuses(ctx) {
		reported[s.Ordinal] = s
	}
	var out []string
	size := d.members.size()
	for o := range topology.Ordinal(size) {
		s, ok := reported[o]
		if !ok {
			out = append(out, fmt.Sprintf("broker %d does not respond", o))
			continue
		}
		missing, unknown := int64(0), false
		for _, r := range s.Ranges {
			unknown = unknown || len(r.Generation.Replicas) < min(3, size) // a replica is about to be added
			for _, replica := range r.Replicas {
				if replica.Ordinal == o {
					missing, unknown = missing+max(0, replica.Missing), unknown || replica.Missing < 0
				}
			}
		}
		switch {
		case missing > 0:
			out = append(out, fmt.Sprintf("broker %d still has to fetch %d records", o, missing))
		case unknown:
			out = append(out, fmt.Sprintf("broker %d has not finished checking for missing records", o))
		}
	}
	return strings.Join(out, "; ")
}
