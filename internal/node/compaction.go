package node

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/replication/compaction"
)

func (n *node) makeCleaner() error {
	n.cleaner = compaction.New(compaction.Config{
		Store: n.store, Cluster: compactedLogs{cluster{n}}, Transactions: compactionLimits{n.txnLogs, n}, Horizon: n.tombstoneHorizon, Now: time.Now,
		Pinned: func(h recordbatch.Header) time.Duration {
			// A retry with an idempotency key is recognized by the stored records, not only the header.
			if h.Idempotent() || dedup.IsKeyID(h.ProducerID) {
				return n.cfg.IdempotencyWindow
			}
			return 0
		},
		Logger: n.component("compaction"), Registerer: n.registry,
	})
	n.logs.CheckCopy = n.cleaner.CheckCopy
	n.handleCalls(n.cleaner.Calls())
	return nil
}

// compactedLogs implements compaction.Cluster.
type compactedLogs struct{ cluster }

func (c compactedLogs) Placement(log topology.LogID) (compaction.Placement, bool) {
	t, ok := c.n.catalogue.ByID(log.Topic)
	if !ok || !t.Layout().Places(log.Partition) {
		return compaction.Placement{}, false
	}
	at := t.PartitionToken(log.Partition)
	r, ok := c.n.owner.Route(at)
	leads := r.Here && !r.Sealed && c.n.mayExpire(log)
	p := compaction.Placement{Version: r.Generation.Version, Leads: leads, Replica: c.Copies(at)}
	for _, replica := range r.Generation.Replicas {
		if replica.Ordinal != c.n.members.Self() {
			p.Replicas = append(p.Replicas, replica.Ordinal)
		}
	}
	p.Holders = slices.DeleteFunc(c.n.logs.Remote().Holders(at), func(o topology.Ordinal) bool { return !c.n.gossip.IsHostUp(o) })
	return p, ok
}

func (c compactedLogs) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return c.n.replica.Lost(log, at)
}
