package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker"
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
	n.gossip.HandleCall(compaction.Call, n.cleaner.Handle)
	return nil
}

// checkCopy returns fetch.ErrGap while the local copy of a compacted log may hold deleted keys (C5).
func (n *node) checkCopy(log topology.LogID) error {
	if t, ok := n.catalogue.ByID(log.Topic); !ok || !t.Config.Compacts() {
		return nil
	}
	if err := n.cleaner.CheckCopy(context.Background(), log); err != nil { // each peer call has a deadline
		return fmt.Errorf("%w: %w", fetch.ErrGap, err)
	}
	return nil
}

// streamCurrent reads from the first of peers whose copy cannot hold deleted keys (C4).
func (n *node) streamCurrent(ctx context.Context, peers []topology.Ordinal, id *topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (s interbroker.StreamResult, _ []byte, err error) {
	for len(peers) > 0 {
		s, buf, err = n.gossip.StreamFile(ctx, peers, id, from, to, maxBytes, buf)
		if err != nil || max(from, s.Compaction.Cleaned) >= n.store.Compaction(id.Log).Horizon {
			return s, buf, err
		}
		peers = slices.DeleteFunc(peers, func(o topology.Ordinal) bool { return o == s.Peer })
	}
	return interbroker.StreamResult{Next: from}, buf, nil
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
	p := compaction.Placement{Version: r.Generation.Version, Leads: r.Here && !r.Sealed, Replica: c.Copies(at)}
	for _, replica := range r.Generation.Replicas {
		if replica.Ordinal != c.n.members.Self() {
			p.Replicas = append(p.Replicas, replica.Ordinal)
		}
	}
	p.Holders = slices.DeleteFunc(c.holders(at), func(o topology.Ordinal) bool { return !c.n.gossip.IsHostUp(o) })
	return p, ok
}

func (c compactedLogs) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return c.n.replica.Lost(log, at)
}
