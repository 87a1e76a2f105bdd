package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// isRemoved reports whether this broker was removed from the cluster (O10).
func (n *node) isRemoved() bool { return n.dynamic != nil && int(n.members.Self()) >= n.size() }

// wasEverReplica distinguishes a removed broker from a new one that the cluster has yet to list.
func (n *node) wasEverReplica() bool {
	disk := n.db.Identity().Disk
	return n.store.HighestVersion() > 0 || slices.ContainsFunc(n.owner.Generations(), func(g topology.Generation) bool {
		r, ok := g.Replica(n.members.Self())
		return ok && r.Disk == disk
	})
}

// drainRate returns drain-rate while a decommissioning peer is running, and 0 otherwise.
func (n *node) drainRate() int64 {
	for o := n.size(); o < n.members.Cluster().Known(); o++ {
		if n.gossip.IsHostUp(topology.Ordinal(o)) {
			return n.cfg.DrainRate
		}
	}
	return 0
}

// notLeaving is a readiness check.
func (n *node) notLeaving() error {
	if !n.isRemoved() {
		return nil
	}
	if why := n.waits.Load(); why != nil && *why != "" {
		return errors.New(*why)
	}
	return errors.New("handing over to the remaining brokers")
}

// awaitRemoval blocks until ctx ends or this broker has been removed and drained.
func (n *node) awaitRemoval(ctx context.Context) (left bool) {
	if n.dynamic == nil {
		<-ctx.Done()
		return false
	}
	logWaiting := sync.OnceFunc(func() {
		n.log.Warn().Int64("epoch", n.members.Cluster().Epoch).Int64("clusterEpoch", n.owner.Self().Epoch).
			Msg("waiting to join: the cluster's broker list has a higher epoch and omits this broker; update it on the other brokers")
	})
	for {
		listChanged, ringChanged := n.dynamic.Changed(), n.owner.Changed()
		switch {
		case !n.isRemoved():
		case !n.dynamic.Beyond() && !n.wasEverReplica():
			logWaiting()
		case n.drain():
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
func (n *node) awaitShutdownDelay(ctx context.Context, left bool) {
	wait := time.NewTimer(n.cfg.ShutdownDelay)
	defer wait.Stop()
	for {
		var listChanged, ringChanged <-chan struct{}
		if n.dynamic != nil && !left {
			listChanged, ringChanged = n.dynamic.Changed(), n.owner.Changed()
			left = n.isRemoved() && n.drain()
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
// drain timeout it sets n.drainErr and gives up. It returns false if the broker is listed again. It
// takes no context, because SIGTERM must not interrupt it.
func (n *node) drain() bool {
	began := time.Now()
	n.log.Info().Dur("timeout", n.cfg.DrainTimeout).Msg("decommissioning started")
	tick := time.NewTicker(drainCheckInterval)
	defer tick.Stop()
	for logged := began; ; {
		if !n.isRemoved() {
			n.log.Info().Msg("decommissioning canceled; the broker is listed again")
			return false
		}
		why := n.drainBlockers()
		n.waits.Store(&why)
		switch now := time.Now(); {
		case why == "":
			n.log.Info().Dur("took", now.Sub(began)).Msg("broker has left the cluster; its data is fully replicated")
			if err := n.dynamic.Left(); err != nil {
				n.log.Error().Err(err).Msg("failed to persist decommission state; will recheck on restart")
			}
			return true
		case now.Sub(began) >= n.cfg.DrainTimeout:
			n.drainErr = fmt.Errorf("decommissioning timed out after %s: %s; keep %s and restart the broker to resume", n.cfg.DrainTimeout, why, n.cfg.DataDir)
			return true
		case now.Sub(logged) >= drainLogInterval:
			logged = now
			n.log.Info().Str("waits", why).Msg("decommissioning in progress")
		}
		select {
		case <-tick.C:
		case <-n.broken:
			return true
		}
	}
}

// drainBlockers describes why this broker must keep running. It returns "" once it may exit.
func (n *node) drainBlockers() string {
	if !n.owner.Released() {
		return "it is still a replica, or some brokers have not learned of its replacement"
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	reported := map[topology.Ordinal]topology.BrokerStatus{}
	for _, s := range (cluster{n}).peerStatuses(ctx) {
		reported[s.Ordinal] = s
	}
	var out []string
	size := n.size()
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
