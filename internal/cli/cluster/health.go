package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// errNotReady fails "cluster status" if a broker is not ready, so that it can serve as a health
// check.
var errNotReady = errors.New("not every broker is ready")

// errNoQuorum makes it fail when a range cannot elect a leader, even if all brokers are ready.
var errNoQuorum = errors.New("not every range has a quorum")

// Every change of leaders briefly seals a range and disconnects its replicas. "cluster status" asks
// again for this long before it fails for that.
const (
	settleTime     = 3 * time.Second
	settleInterval = 200 * time.Millisecond
)

// settledCluster returns the state of the cluster after any change of leaders that ends within patience.
func settledCluster(ctx context.Context, client *apiclient.Client, patience time.Duration) (core.ClusterInfo, json.RawMessage, error) {
	deadline := time.Now().Add(patience)
	for {
		cluster, raw, err := client.Cluster(ctx)
		settling := err == nil && checkBrokers(cluster) == nil && checkRanges(cluster) != nil
		if !settling || !time.Now().Before(deadline) {
			return cluster, raw, err
		}
		if !wait.Sleep(ctx, settleInterval) {
			return cluster, raw, ctx.Err()
		}
	}
}

// checkHealth decides the exit code of "cluster status".
func checkHealth(cluster core.ClusterInfo) error {
	return cmp.Or(checkBrokers(cluster), checkRanges(cluster))
}

// checkBrokers finds the faults that a change of leaders does not explain.
func checkBrokers(cluster core.ClusterInfo) error {
	var impaired, failing []string
	for _, b := range cluster.Brokers {
		if b.Impaired != nil {
			impaired = append(impaired, fmt.Sprintf("broker %d is impaired (%s)", b.Ordinal, b.Impaired.Cause))
		}
		for _, t := range b.Troubles {
			if t.Fails != "" && !b.Leaving {
				failing = append(failing, fmt.Sprintf("broker %d: %s", b.Ordinal, t.What))
			}
		}
	}
	switch {
	case len(impaired) > 0:
		return errors.New(strings.Join(impaired, "; "))
	case slices.ContainsFunc(cluster.Brokers, func(b topology.BrokerStatus) bool { return !b.Ready && !b.Leaving }):
		return errNotReady
	case slices.ContainsFunc(cluster.Ranges, func(r topology.RangeStatus) bool { return r.State == topology.RangeWaiting }):
		return noQuorumError(cluster)
	case len(failing) > 0:
		return errors.New(strings.Join(failing, "; "))
	}
	return nil
}

// noQuorumError names the removed brokers that stopped before they had handed over their ranges. The
// status no longer lists them, so their disks would otherwise seem safe to delete.
func noQuorumError(cluster core.ClusterInfo) error {
	responds := map[topology.Ordinal]bool{}
	for _, b := range cluster.Brokers {
		responds[b.Ordinal] = true
	}
	needed := map[topology.Ordinal]bool{}
	for _, r := range cluster.Ranges {
		if r.State != topology.RangeWaiting {
			continue
		}
		for _, replica := range r.Generation.Replicas {
			isRemoved := int(replica.Ordinal) >= cluster.Size
			if isRemoved && !responds[replica.Ordinal] {
				needed[replica.Ordinal] = true
			}
		}
	}
	if len(needed) == 0 {
		return errNoQuorum
	}
	ordinals := slices.Sorted(maps.Keys(needed))
	var names []string
	for _, o := range ordinals {
		names = append(names, fmt.Sprintf("broker %d", o))
	}
	return fmt.Errorf("%w: a drain is unfinished, so keep the volume of %s; to resume it, scale to %d brokers, and down again once 'broker cluster verify' passes",
		errNoQuorum, strings.Join(names, " and of "), slices.Max(ordinals)+1)
}

// checkRanges finds a range that is sealed, or has a disconnected replica.
func checkRanges(cluster core.ClusterInfo) error {
	for _, r := range cluster.Ranges {
		if r.State == topology.RangeBetween {
			return fmt.Errorf("range %d has no leader that accepts writes", r.Generation.Start)
		}
		for _, replica := range r.Replicas {
			if !replica.Connected {
				return fmt.Errorf("broker %d is disconnected from the leader of range %d", replica.Ordinal, r.Generation.Start)
			}
		}
	}
	return nil
}
