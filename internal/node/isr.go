package node

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// A replica is in sync if two reports on the same generation say so (P13): its own, that it has all
// records of earlier generations, and its leader's, that it keeps up in this one.
//
// Reports are fetched on demand and cached briefly, so a cluster without Kafka clients pays nothing.
// The cache is void once a generation changes or a peer goes down, comes up or restarts.

// replicasCall has no request body and returns a []replicaReport.
const replicasCall = "cluster/replicas"

const (
	isrRefreshAfter = 500 * time.Millisecond
	isrTimeout      = time.Second
	isrMaxAge       = isrRefreshAfter + isrTimeout // while another request refreshes the cache
)

// replicaReport is what a broker knows of a generation that it leads or follows.
type replicaReport struct {
	Generation topology.GenerationID `json:"generation"`
	Complete   bool                  `json:"complete"`            // no earlier record is missing
	KeepingUp  []topology.Ordinal    `json:"keepingUp,omitempty"` // from the leader, including itself
}

func replicaReports(ranges []replication.RangeStatus) (reports []replicaReport) {
	for _, s := range ranges {
		if s.Role == "none" || s.Sealed {
			continue
		}
		r := replicaReport{Generation: s.Generation.ID(), Complete: s.Missing == 0 && !s.Stopped}
		if s.Role == "leader" {
			r.KeepingUp = append(r.KeepingUp, s.Generation.Leader)
		}
		for _, f := range s.Followers {
			if f.KeepsUp {
				r.KeepingUp = append(r.KeepingUp, f.Ordinal)
			}
		}
		reports = append(reports, r)
	}
	return reports
}

// reportsFromStatus derives the reports of a broker that lacks replicasCall.
func reportsFromStatus(status *topology.BrokerStatus) (reports []replicaReport) {
	for _, s := range status.Ranges {
		if s.State != topology.RangeOpen {
			continue
		}
		r := replicaReport{Generation: s.Generation.ID()}
		for _, replica := range s.Replicas {
			if replica.Ordinal == status.Ordinal {
				r.Complete = replica.Missing == 0
			}
			if replica.Connected && replica.InStep {
				r.KeepingUp = append(r.KeepingUp, replica.Ordinal)
			}
		}
		reports = append(reports, r)
	}
	return reports
}

// inSyncReplicas combines the reports of all brokers.
func inSyncReplicas(reports map[topology.Ordinal][]replicaReport) map[topology.GenerationID][]topology.Ordinal {
	isr := map[topology.GenerationID][]topology.Ordinal{}
	for _, list := range reports {
		for _, led := range list {
			for _, o := range led.KeepingUp {
				if slices.ContainsFunc(reports[o], func(own replicaReport) bool { return own.Generation == led.Generation && own.Complete }) {
					isr[led.Generation] = append(isr[led.Generation], o)
				}
			}
		}
	}
	return isr
}

// isrCache holds the latest isrSnapshot.
type isrCache struct {
	refreshing sync.Mutex
	latest     atomic.Pointer[isrSnapshot]
}

// isrSnapshot is immutable. routes and peers were read before the reports were requested.
type isrSnapshot struct {
	routes <-chan struct{}                // identifies the view of ownership
	peers  map[topology.Ordinal]uuid.UUID // incarnations of the live peers
	taken  time.Time
	inSync map[topology.GenerationID][]topology.Ordinal
}

func (s *isrSnapshot) validFor(now *isrSnapshot, maxAge time.Duration) bool {
	return s != nil && s.routes == now.routes && maps.Equal(s.peers, now.peers) && time.Since(s.taken) < maxAge
}

func (c cluster) newISRSnapshot() *isrSnapshot {
	s := &isrSnapshot{routes: c.Changed(), peers: map[topology.Ordinal]uuid.UUID{}}
	for _, o := range c.Live() {
		peer, _ := c.n.gossip.Peer(o)
		s.peers[o] = peer.Run
	}
	return s
}

// InSync implements kafka.Cluster.
func (c cluster) InSync() map[topology.GenerationID][]topology.Ordinal {
	cache, next := &c.n.isr, c.newISRSnapshot()
	if s := cache.latest.Load(); s.validFor(next, isrRefreshAfter) {
		return s.inSync
	}
	if !cache.refreshing.TryLock() {
		if s := cache.latest.Load(); s.validFor(next, isrMaxAge) {
			return s.inSync
		}
		cache.refreshing.Lock()
	}
	defer cache.refreshing.Unlock()
	next = c.newISRSnapshot()
	if s := cache.latest.Load(); s.validFor(next, isrRefreshAfter) {
		return s.inSync
	}
	next.inSync = inSyncReplicas(c.fetchReplicaReports(next.peers))
	next.taken = time.Now()
	cache.latest.Store(next)
	return next.inSync
}

// fetchReplicaReports omits the peers that fail. It takes no context, because requests share the result.
func (c cluster) fetchReplicaReports(peers map[topology.Ordinal]uuid.UUID) map[topology.Ordinal][]replicaReport {
	ctx, cancel := context.WithTimeout(context.Background(), isrTimeout)
	defer cancel()
	var (
		mu    sync.Mutex
		calls sync.WaitGroup
	)
	reports := map[topology.Ordinal][]replicaReport{c.n.members.Self(): replicaReports(c.n.replica.Status())}
	for o := range peers {
		calls.Go(func() {
			if list, err := c.replicaReportsOf(ctx, o); err == nil {
				mu.Lock()
				defer mu.Unlock()
				reports[o] = list
			}
		})
	}
	calls.Wait()
	return reports
}

func (c cluster) replicaReportsOf(ctx context.Context, o topology.Ordinal) (reports []replicaReport, err error) {
	if peer, _ := c.n.gossip.Peer(o); peer.Levels.Supported < topology.Level4 {
		var status topology.BrokerStatus
		err = c.callJSON(ctx, o, statusCall, nil, &status)
		return reportsFromStatus(&status), err
	}
	err = c.callJSON(ctx, o, replicasCall, nil, &reports)
	return reports, err
}

func (c cluster) handleReplicas(context.Context, topology.Ordinal, []byte) ([]byte, error) {
	return json.Marshal(replicaReports(c.n.replica.Status()))
}
