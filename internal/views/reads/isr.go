package reads

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication"
)

// A replica is in sync if two reports on the same generation say so (P13): its own, that it has all
// records of earlier generations, and its leader's, that it keeps up in this one.
//
// Reports are fetched on demand and cached briefly, so a cluster without Kafka clients pays nothing.
// The cache is void once a generation changes or a peer goes down, comes up or restarts.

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

// ISR reports the in-sync replicas of all ranges.
type ISR struct {
	cfg        *Config
	reports    call.Call[null, []replicaReport]
	refreshing wait.Mutex
	latest     atomic.Pointer[isrSnapshot]
}

// NewISR returns an ISR with an empty cache.
func NewISR(cfg *Config) *ISR {
	return &ISR{cfg: cfg, reports: call.New(cfg.Calls, "cluster/replicas", func(context.Context, null) ([]replicaReport, error) {
		return replicaReports(cfg.Replication.Status()), nil
	})}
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

func (i *ISR) newSnapshot() *isrSnapshot {
	s := &isrSnapshot{routes: i.cfg.Ownership.Changed(), peers: map[topology.Ordinal]uuid.UUID{}}
	for _, o := range i.cfg.Live() {
		peer, _ := i.cfg.Peers.Peer(o)
		s.peers[o] = peer.Run
	}
	return s
}

// InSync returns the in-sync replicas of each open generation. Callers share the result.
func (i *ISR) InSync() map[topology.GenerationID][]topology.Ordinal {
	next := i.newSnapshot()
	if s := i.latest.Load(); s.validFor(next, isrRefreshAfter) {
		return s.inSync
	}
	if !i.refreshing.TryLock() {
		if s := i.latest.Load(); s.validFor(next, isrMaxAge) {
			return s.inSync
		}
		i.refreshing.Lock()
	}
	defer i.refreshing.Unlock()
	next = i.newSnapshot()
	if s := i.latest.Load(); s.validFor(next, isrRefreshAfter) {
		return s.inSync
	}
	next.inSync = inSyncReplicas(i.fetchReports(slices.Collect(maps.Keys(next.peers))))
	next.taken = time.Now()
	i.latest.Store(next)
	return next.inSync
}

// fetchReports omits the peers that fail. It takes no context, because requests share the result.
func (i *ISR) fetchReports(peers []topology.Ordinal) map[topology.Ordinal][]replicaReport {
	ctx, cancel := context.WithTimeout(context.Background(), isrTimeout)
	defer cancel()
	reports := map[topology.Ordinal][]replicaReport{i.cfg.Self: replicaReports(i.cfg.Replication.Status())}
	for _, r := range i.reports.AtEach(ctx, peers, nil) {
		if r.Err == nil {
			reports[r.Broker] = r.Value
		}
	}
	return reports
}
