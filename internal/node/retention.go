package node

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/replication/compaction"
	"github.com/skeinmq/skein/internal/views/logview"
	"github.com/skeinmq/skein/internal/views/retention"
)

func (n *node) makeCleaner() error {
	n.cleaner = compaction.New(compaction.Config{
		Store: n.store, Cluster: compactedLogs{cluster{n}}, Transactions: n.txnLogs, Now: time.Now,
		Limit: n.retention.CompactionLimit, Horizon: n.retention.TombstoneHorizon, Pinned: n.retention.Pinned,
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
	leads := r.Here && !r.Sealed && c.n.retention.MayExpire(log)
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

// makeRetention fills in n.retention. The store, the archiver and the cleaner already hold its methods.
func (n *node) makeRetention() error {
	n.retention = retention.Guard{
		Topics: n.catalogue, FeatureLevel: n.featureLevel, IdempotencyWindow: n.cfg.IdempotencyWindow,
		Leads: n.replica.Leads, ExceedsBytes: n.logs.Led().ExceedsBytes, IsFull: n.isFull,
		LocalStart: func(log topology.LogID) topology.Offset { return n.store.Info(log).Start },
		SharedKeys: n.keepSharedKeys, Retries: n.consumers.BeforeRetain, Jobs: n.queues.Leader.BeforeRetain, SaveKeys: n.producer.SaveKeys,
		Transactions: n.txnLogs.CompactionLimit, Archive: n.archiver.Horizon, MayRetain: n.archiver.MayRetain,
	}
	if n.backups != nil {
		n.retention.Cuts = n.backups.CompactionLimit
	}
	return nil
}

// isFull reports whether a range that this broker leads rejects records for lack of disk space.
func (n *node) isFull(start token.Token) bool { return n.admitTransaction(start, 1, false) != nil }

func (n *node) keepSharedKeys(log topology.LogID, start topology.Offset) topology.Offset {
	t, _ := n.catalogue.ByID(log.Topic)
	return dedup.KeepSharedKeys(logview.Producers{Led: n.logs.Led()}, t.Name, log, start)
}
